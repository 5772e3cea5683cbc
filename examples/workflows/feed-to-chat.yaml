# Posts the new items of an RSS feed to a chat; in the first run, all are new. It needs:
#   quorate credential set chat-hook    # the secret end of the chat's URL, such as T01/B02/abc
#   quorate server add chat 'https://chat.example.org/hooks/${credential:chat-hook}' --api
#   quorate server add feed https://blog.example.org/rss.xml --api
name: feed-to-chat
schedule: '*/10 * * * *'
steps:
  read: { tool: feed__get }
  post:
    forEach: >-
      cel.bind(root, fromXml(steps.read.output.body), root.name != "rss" ? fail("the feed is not RSS 2") :
      root.children[0].children.filter(each, each.name == "item"))
    # RSS requires only a title or a description of an item.
    once: >-
      (["guid", "link", "title", "description"].map(name, item.fields[?name].orValue("")) + ["empty"])
      .filter(key, key != "")[0]
    tool: chat__post
    arguments: { body: { text: '${{ item.fields.?title.orValue("New:") }} ${{ item.fields.?link.orValue("") }}' } }
