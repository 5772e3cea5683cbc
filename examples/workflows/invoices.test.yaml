workflow: ./invoices.yaml
tests:
  - name: asks only about the large invoice
    inputs: { folder: /books }
    results: &two-invoices
      inbox: { text: "[FILE] R&D.pdf\n[DIR] old\n[FILE] rent.pdf" }
      each[0].convert:
        text: |
          | Item  | Amount |
          | ----- | ------ |
          | Paper | 40.5   |
          | Ink   | 9.5    |
      each[1].convert:
        text: |
          | Item | Amount |
          | ---- | ------ |
          | Rent | 2400   |
      each.review: { approved: true, afterMs: 2d }
      each.move: { text: Moved }
    expect:
      outputs: { total: 2450, left: [] }
      calls:
        each[0].convert: [{ uri: 'file:///books/inbox/R%26D.pdf' }]
        each.review: [{ message: 'Pay 2400 for rent.pdf?' }]
        each.move: [{ destination: /books/done/R&D.pdf }, { destination: /books/done/rent.pdf }]

  - name: leaves a rejected invoice in the inbox
    inputs: { folder: /books }
    results:
      <<: *two-invoices
      each.review: { approved: false, comment: Already paid }
    expect:
      outputs: { total: 50, left: [rent.pdf] }
      calls: { each.move: 1 }

  - name: goes on after an unreadable invoice
    inputs: { folder: /books }
    results:
      <<: *two-invoices
      each[0].convert: { error: The file is encrypted }
    expect:
      outputs: { total: 2400, left: [R&D.pdf] }
