workflow: ./ticket-sync.yaml
tests:
  - name: stores every page
    inputs: &inputs { url: 'https://tracker.example/tickets', book: /tickets.xlsx }
    results:
      tickets:
        - &first-page
          text: |
            Contents of the page:
            {"tickets": [{"id": 1, "title": "Can't log in"}], "next": 2}
        - &last-page
          text: '{"tickets": [{"id": 2, "title": "=1+1"}], "next": null}'
      save: { text: "[{'affected_rows': 1}]" }
      sheet: { text: Written }
    expect:
      outputs: { tickets: 2 }
      calls:
        tickets: [{ url: 'https://tracker.example/tickets' }, { url: 'https://tracker.example/tickets?page=2' }]
        save:
          - query: INSERT OR REPLACE INTO tickets VALUES (1, 'Can''t log in')
          - query: INSERT OR REPLACE INTO tickets VALUES (2, '=1+1')
        sheet: [{ rows: [[1, "Can't log in"], [2, ' =1+1']] }]

  - name: stores nothing if a page is missing
    inputs: *inputs
    results:
      tickets: [*first-page, { error: Status 503 }]
    expect:
      status: failed
      calls: { save: 0, sheet: 0 }

  - name: fails on an error that the database reports as text
    inputs: *inputs
    results:
      tickets: *last-page
      save: { text: 'Database error: no such table' }
      sheet: { text: Written }
    expect: { status: failed, error: no such table }
