/** The `http` section: accepted hosts and origins, and the liveness probe. */
import { z } from 'zod'
import { optionalText, text, textList, wholeNumber } from '../keys.ts'

export const httpSection = z.strictObject({
  publicUrl: optionalText({
    about: 'the URL at which clients reach the cluster, with any path prefix',
    expected: 'an http or https URL without a query, for example https://mcp.example.org',
    test: (value) => /^https?:\/\/[^\s?#@]+$/.test(value) && URL.canParse(value),
  }),
  allowedHosts: textList({
    about: 'additional Host headers to accept',
    expected: 'a list of host names, for example [mcp.example.org]',
    test: (value) => /^[^\s/]+$/.test(value),
  }),
  allowedOrigins: textList({
    about: 'additional Origin headers to accept',
    expected: 'a list of origins, for example [https://app.example.org]',
    test: (value) => URL.canParse(value) && new URL(value).origin === value,
  }),
  keepAliveMs: wholeNumber({
    default: 65_000,
    unit: 'ms',
    min: 1000,
    max: 86_400_000,
    about: "how long an idle client connection stays open; keep it above a load balancer's idle timeout",
  }),
  health: z
    .strictObject({
      path: text({
        default: '/healthz',
        about: 'path of the liveness probe',
        expected: 'a path, for example /healthz; not /mcp, /sse, /messages, /v1, /metrics or /readyz',
        test: isHealthPath,
      }),
      status: wholeNumber({
        default: 200,
        unit: 'status code',
        min: 200,
        max: 299,
        about: 'response status of the liveness probe',
      }),
      message: text({
        default: 'ok',
        about: 'response body of the liveness probe',
        expected: 'a string of at most 200 characters',
        test: (value) => value.length <= 200,
      }),
    })
    .prefault({}),
})

/** A path that no other surface serves. */
function isHealthPath(path: string): boolean {
  return /^\/[\w.~/-]{1,100}$/.test(path) && !/^\/(?:mcp|sse|messages|v1|metrics|readyz)(?:\/|$)/.test(path)
}
