# Every tool is safe to repeat, so every call is marked idempotent and survives the loss of its node.
name: recommender
description: Train a recommender on purchases and deploy it
inputs:
  type: object
  properties:
    year: { type: integer, default: 2026 }
    epochs: { type: integer, default: 30 }
    dataBytes: { type: integer, default: 0, description: Pads the data set to this size. }
    modelBytes: { type: integer, default: 0, description: Pads the model to this size. }

steps:
  extract:
    tool: data__export_rows
    idempotent: true
    arguments:
      sql: SELECT customer, product FROM purchases WHERE year = ?
      params: ['${{ inputs.year }}']
      to: ${{ step.dir }}/rows.jsonl
      bytes: ${{ inputs.dataBytes }}
    files: { out: [rows.jsonl] }
  log_access:
    tool: security__log_access
    idempotent: true
    arguments: { subject: '${{ run.id }}', resource: purchases }
  store:
    tool: storage__upload_file
    idempotent: true
    dependsOn: [log_access]
    files: { in: '${{ steps.extract.files }}' }
    arguments: { from: '${{ step.dir }}/rows.jsonl', folder: raw }
    compensate: { tool: storage__delete_path, arguments: { path: '${{ output.path }}' }, idempotent: true }
  clean:
    tool: data__clean_rows
    idempotent: true
    dependsOn: [store]
    files: { in: '${{ steps.extract.files }}', out: [clean.jsonl] }
    arguments: { from: '${{ step.dir }}/rows.jsonl', to: '${{ step.dir }}/clean.jsonl' }
  train:
    tool: compute__train_model
    idempotent: true
    files:
      in: { data.jsonl: "${{ steps.clean.files['clean.jsonl'] }}" }
      out: [model.bin]
    arguments:
      job: jobs/${{ run.id }}
      data: ${{ step.dir }}/data.jsonl
      to: ${{ step.dir }}/model.bin
      bytes: ${{ inputs.modelBytes }}
      epochs: ${{ inputs.epochs }}
    resources: { gpu: 2 }
    until: { condition: output.state == "done", intervalMs: 500 }
    compensate: { tool: compute__delete_job, arguments: { job: '${{ output.job }}' }, idempotent: true }

  # These four run in parallel with the training.
  webhook:
    tool: integration__create_webhook
    idempotent: true
    dependsOn: [clean]
    arguments: { route: events }
    compensate: { tool: integration__delete_webhook, arguments: { path: '${{ output.path }}' }, idempotent: true }
  alert:
    tool: notification__create_alert
    idempotent: true
    dependsOn: [clean]
    arguments: { metric: loss, above: 0.1, to: on-call }
    compensate: { tool: notification__delete_alert, arguments: { path: '${{ output.path }}' }, idempotent: true }
  backup:
    tool: storage__backup_file
    idempotent: true
    files: { in: '${{ steps.clean.files }}' }
    arguments: { from: '${{ step.dir }}/clean.jsonl' }
    compensate: { tool: storage__delete_path, arguments: { path: '${{ output.path }}' }, idempotent: true }
  authorize:
    tool: security__authorize
    idempotent: true
    dependsOn: [clean]
    arguments: { subject: '${{ run.id }}' }
    compensate: { tool: security__revoke, arguments: { path: '${{ output.path }}' }, idempotent: true }

  check_loss:
    tool: notification__check_alert
    idempotent: true
    arguments: { path: '${{ steps.alert.output.path }}', value: '${{ steps.train.output.loss }}' }
  encrypt:
    tool: security__encrypt_file
    idempotent: true
    files: { in: '${{ steps.train.files }}', out: [model.enc] }
    arguments: { from: '${{ step.dir }}/model.bin', to: '${{ step.dir }}/model.enc' }
  deploy:
    tool: integration__deploy_model
    idempotent: true
    dependsOn: [backup, check_loss]
    files: { in: '${{ steps.encrypt.files }}' }
    arguments:
      from: ${{ step.url }}/model.enc
      grant: ${{ steps.authorize.output.path }}
      webhook: ${{ steps.webhook.output.path }}
    retry: { maxAttempts: 3 }
    compensate: { tool: integration__undeploy_model, arguments: { id: '${{ output.id }}' }, idempotent: true }
  verify:
    tool: integration__query_model
    idempotent: true
    arguments: { id: '${{ steps.deploy.output.id }}', customer: c0 }

finally:
  notify:
    tool: notification__send_message
    idempotent: true
    arguments: { to: ml-team, text: 'Run ${{ run.id }} ended as ${{ run.status }}' }
  clean_up:
    tool: compute__delete_job
    idempotent: true
    arguments: { job: 'jobs/${{ run.id }}' }

outputs:
  rows: ${{ steps.clean.output.rows }}
  dataBytes: ${{ steps.extract.files['rows.jsonl'].bytes }}
  modelBytes: ${{ steps.deploy.output.bytes }}
  loss: ${{ steps.train.output.loss }}
  url: ${{ steps.deploy.output.url }}?customer=c0
  recommendation: ${{ steps.verify.output }}
