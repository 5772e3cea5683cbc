# Posts the new items of an RSS feed to a chat. It needs two servers:
#   quorate server add feed https://blog.example.org/rss.xml --api
#   quorate server add chat 'https://chat.example.org/hooks/${credential:chat-hook}' --api
name: feed-to-chat
schedule: '*/10 * * * *'
steps:
  read: { tool: feed__get }
  post:
    forEach: fromXml(steps.read.output.body).children[0].children.filter(each, each.name == "item")
    once: item.fields.?guid.orValue(item.fields.link)
    tool: chat__post
    arguments: { body: { text: '${{ item.fields.title }} ${{ item.fields.link }}' } }
