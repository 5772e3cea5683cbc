/** The `orchestration` section: default routing policies and the order of server priorities. */
import { z } from 'zod'
import {
  balancingStrategies,
  type BalancingStrategy,
  type HealthCheckPolicy,
} from '../../model/server/configured-server.ts'
import { logLevels, type LogLevel } from './log.ts'
import { flag, oneOf, optionalText, text, wholeNumber } from '../keys.ts'

const duration = { unit: 'ms', min: 10, max: 86_400_000 }
const count = { min: 1, max: 1_000_000 }

/** The policies that a server may override key by key. */
export const policies = {
  loadBalancing: z.strictObject({
    strategy: text<BalancingStrategy>({
      default: 'round_robin',
      about: 'how a replica is chosen for a call',
      ...oneOf(balancingStrategies),
    }),
  }),
  healthCheck: z.strictObject({
    enabled: flag({ default: true, about: 'run active health checks' }),
    intervalMs: wholeNumber({ default: 10_000, ...duration, about: 'time between health checks' }),
    timeoutMs: wholeNumber({ default: 5000, ...duration, about: 'timeout of one health check' }),
    failureThreshold: wholeNumber({
      default: 2,
      unit: 'checks',
      ...count,
      about: 'consecutive failures that mark a replica unhealthy',
    }),
    method: text<HealthCheckPolicy['method']>({
      default: 'ping',
      about: 'how health is checked',
      ...oneOf(['ping', 'list', 'resources', 'http']),
    }),
    path: optionalText({
      about: 'path requested by the http method',
      expected: 'a path, for example /health',
      test: (value) => /^\/(?!\/)[^\s\\]*$/.test(value),
    }),
    logLevel: text<LogLevel>({ default: 'debug', about: 'log level of health checks', ...oneOf(logLevels) }),
  }),
  circuitBreaker: z.strictObject({
    enabled: flag({ default: true, about: 'use a circuit breaker for each replica' }),
    failureThreshold: wholeNumber({
      default: 5,
      unit: 'calls',
      ...count,
      about: 'consecutive failures that open the breaker',
    }),
    recoveryTimeoutMs: wholeNumber({ default: 30_000, ...duration, about: 'how long the breaker stays open' }),
    halfOpenMaxCalls: wholeNumber({
      default: 3,
      unit: 'calls',
      ...count,
      about: 'test calls that a half-open breaker lets through',
    }),
    successThreshold: wholeNumber({
      default: 2,
      unit: 'calls',
      ...count,
      about: 'successful test calls that close the breaker',
    }),
  }),
  retry: z.strictObject({
    maxAttempts: wholeNumber({
      default: 3,
      unit: 'attempts',
      min: 1,
      max: 100,
      about: 'attempts per call, including the first',
    }),
    initialDelayMs: wholeNumber({ default: 100, ...duration, min: 0, about: 'backoff before the first retry' }),
    maxDelayMs: wholeNumber({ default: 2000, ...duration, min: 0, about: 'longest backoff between retries' }),
    budgetPercent: wholeNumber({
      default: 20,
      unit: 'percent',
      min: 0,
      max: 100,
      about: 'retries as a share of calls',
    }),
  }),
}

export const orchestrationSection = z.strictObject({
  // A written `round_robin` includes far replicas, so it differs from no strategy.
  loadBalancing: z
    .strictObject({
      strategy: optionalText<BalancingStrategy>({
        about: 'how a replica is chosen for a call; if unset, round robin among the nearest replicas',
        ...oneOf(balancingStrategies),
      }),
    })
    .prefault({}),
  healthCheck: policies.healthCheck.prefault({}),
  circuitBreaker: policies.circuitBreaker.prefault({}),
  retry: policies.retry.prefault({}),
  idempotencyTtlMs: wholeNumber({
    default: 86_400_000,
    ...duration,
    max: 2_592_000_000,
    about: 'how long an idempotency key is remembered',
  }),
  failFast: z
    .strictObject({
      connect: flag({ default: false, about: 'fail startup if a server cannot be connected' }),
      gather: flag({ default: true, about: 'fail a resource gather if any server fails' }),
    })
    .prefault({}),
  priorityOrder: text<'highest-first' | 'lowest-first'>({
    default: 'highest-first',
    about: 'whether the highest or the lowest server priority wins',
    ...oneOf(['highest-first', 'lowest-first']),
  }),
})

export type OrchestrationConfig = z.output<typeof orchestrationSection>
