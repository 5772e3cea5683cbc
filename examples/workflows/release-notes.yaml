# Needs mcp-server-git as "git", @modelcontextprotocol/server-filesystem as "fs", and the llm setting.
name: release-notes
inputs:
  type: object
  required: [repo]
  properties: { repo: { type: string }, commits: { type: integer, default: 120 } }
webhook:
  verify: github
  when: body.ref.startsWith("refs/tags/") && body.created # a push of a new tag
  inputs: { repo: /srv/checkout }
steps:
  log:
    tool: git__git_log
    arguments: { repo_path: '${{ inputs.repo }}', max_count: '${{ inputs.commits }}' }
    idempotent: true
  draft:
    model:
      prompt: |
        Write release notes for these commits, with one entry for each change that users notice.
        ${{ regex.extractAll(steps.log.text, "Message: (.*)").join("\n") }}
      schema: { type: object, required: [changes], properties: { changes: { type: array, items: { type: string } } } }
  notes:
    value: |
      # Release of ${{ formatTime(now(), "%F") }}

      ${{ steps.draft.output.changes.map(change, "- " + change).join("\n") }}
  review:
    approval: { message: 'Commit these notes? ${{ steps.notes.output }}' }
  write:
    tool: fs__write_file
    arguments: { path: '${{ inputs.repo }}/NOTES.md', content: '${{ steps.notes.output }}' }
    dependsOn: review
    idempotent: true
  add:
    tool: git__git_add
    arguments: { repo_path: '${{ inputs.repo }}', files: [NOTES.md] }
    dependsOn: write
    idempotent: true
  commit:
    tool: git__git_commit
    arguments: { repo_path: '${{ inputs.repo }}', message: Add release notes }
    dependsOn: add
outputs: { notes: '${{ steps.notes.output }}' }
