workflow: ./feed-to-chat.yaml
tests:
  - name: posts only the new item
    once: { post: ['007'] }
    results:
      read:
        output:
          body: |
            <rss><channel><title>Blog</title>
              <item><title>It&#8217;s out</title><link>https://blog.example.org/8</link></item>
              <item><guid>007</guid><title>Soon</title><link>https://blog.example.org/7</link></item>
            </channel></rss>
      post: { output: { status: 200 } }
    expect:
      calls: { post: [{ body: { text: 'It’s out https://blog.example.org/8' } }] }
  - name: posts nothing for an empty feed
    results:
      read: { output: { body: <rss><channel/></rss> } }
    expect: { calls: { post: 0 } }
  - name: fails on a feed that is cut off
    results:
      read: { output: { body: <rss><channel><item> } }
    expect: { error: invalid XML }
  - name: posts items that lack a link or a title
    results:
      read:
        output:
          body: |
            <rss><channel>
              <item><guid>9</guid><title>Episode 9</title></item>
              <item><description>A note</description><link>https://blog.example.org/10</link></item>
            </channel></rss>
      post: { output: { status: 200 } }
    expect:
      calls: { post: [{ body: { text: 'Episode 9 ' } }, { body: { text: 'New: https://blog.example.org/10' } }] }
  - name: fails on an Atom feed instead of finding no items
    results:
      read: { output: { body: <feed><title>Blog</title><entry><id>1</id></entry></feed> } }
    expect: { error: not RSS }
  - name: posts all items although some lack both guid and link
    results:
      read:
        output:
          body: |
            <rss><channel>
              <item><title>A notice</title></item>
              <item><guid/><title>Another</title></item>
              <item><guid>11</guid><title>Episode 11</title></item>
            </channel></rss>
      post: { output: { status: 200 } }
    expect: { calls: { post: 3 } }
  - name: names the encoding if a byte does not fit it
    results:
      read: { output: { body: PHJzcz78PC9yc3M+, encoding: base64 } }
    expect: { error: do not fit its encoding }
