/** Wine 8 lacks the socket options of TCP keep-alive, and fails a connection that asks for them. */
const { TCP } = process.binding('tcp_wrap')
TCP.prototype.setKeepAlive = () => 0
