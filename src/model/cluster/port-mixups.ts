/** Advice for someone who has named the wrong one of a node's three ports, which usually end in 0, 1 and 2. */

export function notForClients(port: number): string {
  const usual = [1, 2].includes(port % 10) ? port - (port % 10) : 6270
  return `this is a port for other nodes; clients connect to listen.http, usually port ${usual}`
}

export function notForNodes(port: number): string {
  return `this is the port for clients; nodes join through listen.peer, usually port ${port % 10 === 0 ? port + 1 : 6271}`
}

/** What a port with TLS answers to plain HTTP. */
export const needsTls = 'this port requires TLS; use an https:// URL'
