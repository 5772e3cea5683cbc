/**
 * A node that the test kills. It runs the fixture in the second argument with the data directory in the first, prints
 * the result of the `pids` tool as one line, and waits. processes.test.ts starts it.
 */
import { startUpstreams, stdioServer, resultOf } from '../upstreams-under-test.ts'

const [dataDir, fixture] = process.argv.slice(2)
const test = await startUpstreams([stdioServer(fixture, { LEAK_STUBBORN: '1' })], {}, dataDir)
await test.ready(fixture)
process.stdout.write(`${JSON.stringify(resultOf(await test.call(fixture, 'pids')).structuredContent)}\n`)
setInterval(() => undefined, 1000)
