import type { IncomingMessage, ServerResponse } from 'node:http'
import { OperatingError } from '../../../model/operating-error.ts'
import { replay } from '../../replay.ts'
import type { StandaloneServer } from '../standalone-session.ts'
import { identify } from './authentication.ts'
import { BrowserAccess } from './browser-access.ts'
import { refuse, sendResponse } from './responses.ts'
import { HttpSessions } from './sessions.ts'
import { answerWith } from './web-request.ts'

/** The MCP endpoint of a standalone server inside another application, which owns the listener and chooses the path. */
export class Embedded {
  readonly #server: StandaloneServer
  readonly #sessions: HttpSessions
  readonly #browsers: BrowserAccess
  #held: Promise<void> | undefined

  constructor(server: StandaloneServer) {
    const { options, dialect } = server.definition
    this.#server = server
    this.#sessions = new HttpSessions(server, options.http ?? {})
    this.#browsers = new BrowserAccess(options.http ?? {}, { host: 'localhost', address: 'localhost' }, dialect, 'http')
  }

  serve(req: IncomingMessage, res: ServerResponse): void {
    if (res.destroyed) return
    this.#serve(req.readableEnded ? replay(req) : req, res).catch((error: unknown) =>
      refuse(res, error, this.#server.definition.log),
    )
  }

  answer(request: Request): Promise<Response> {
    return answerWith(request, (req, res) => this.serve(req, res))
  }

  async close(): Promise<void> {
    await this.#sessions.close()
    await this.#server.definition.release(this)
  }

  async #serve(req: IncomingMessage, res: ServerResponse): Promise<void> {
    const { definition } = this.#server
    // The check of `Origin` alone stops DNS rebinding, because a browser sends it with every POST.
    if (definition.options.http?.allowedHosts !== undefined) this.#browsers.checkHost(req)
    if (this.#browsers.answer(req, res)) return
    this.#browsers.checkOrigin(req)
    const data = await identify(definition, req)
    if (data instanceof Response) return sendResponse(res, data)
    await (this.#held ??= definition.hold(this).catch((error: unknown) => {
      this.#held = undefined
      definition.log.error('http-request-failed', { error })
      throw new OperatingError('server-unavailable', "a proxied server could not start; see the application's log")
    }))
    await this.#sessions.serve(req, res, data)
  }
}
