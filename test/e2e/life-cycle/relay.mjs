// Runs on a machine of the test's network, and passes HTTP requests from a Unix socket to the node that `host` names.
// It accepts any certificate, so that a machine which should serve nobody gets requests too.
import http from 'node:http'
import https from 'node:https'

http
  .createServer((request, response) => {
    const { method, headers, url } = request
    const options = { method, headers, rejectUnauthorized: false, timeout: 10_000 }
    const onward = https.request(`https://${headers.host}${url}`, options, (answer) =>
      answer.on('error', () => response.destroy()).pipe(response.writeHead(answer.statusCode)),
    )
    onward.on('timeout', () => onward.destroy()).on('error', () => response.destroy())
    request.pipe(onward)
  })
  .listen(process.argv[2], () => console.log())
process.stdin.on('close', () => process.exit()).resume()
