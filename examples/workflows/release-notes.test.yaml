workflow: ./release-notes.yaml
tests:
  - name: commits the notes once they are approved
    now: 2026-05-04T09:00:00Z
    inputs: { repo: /src/shop }
    results: &approved
      log: { text: "Commit: 1f\nMessage: Add a cart\n\nCommit: 2e\nMessage: Fix a typo" }
      draft: { output: { changes: [The shop has a cart.] } }
      review: { approved: true, afterMs: 1d }
      write: { text: Written }
      add: { text: Staged }
      commit: { text: Committed }
    expect:
      calls:
        log: [{ max_count: 120 }]
        write:
          - path: /src/shop/NOTES.md
            content: |
              # Release of 2026-05-04

              - The shop has a cart.
        commit: 1

  - name: asks the model again after an answer in prose
    inputs: { repo: /src/shop }
    results:
      <<: *approved
      draft: [{ text: Here are your notes! }, { output: { changes: [A cart.] } }]
    expect:
      calls: { draft: 2, commit: 1 }

  - name: writes nothing after a rejection
    inputs: { repo: /src/shop }
    results:
      <<: *approved
      review: { approved: false, comment: Too short }
    expect:
      status: failed
      error: Too short
      calls: { write: 0 }
