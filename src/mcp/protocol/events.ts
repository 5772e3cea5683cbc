/** The vocabulary of the MCP Events extension. `gateway/modern/events.ts` describes how a node relays it. */
import { listenMethod } from './modern.ts'

export const eventsExtension = 'io.modelcontextprotocol/events'

export const eventMethods = {
  list: 'events/list',
  poll: 'events/poll',
  stream: 'events/stream',
  subscribe: 'events/subscribe',
  unsubscribe: 'events/unsubscribe',
} as const

export const eventNotifications = {
  active: 'notifications/events/active',
  event: 'notifications/events/event',
  error: 'notifications/events/error',
  terminated: 'notifications/events/terminated',
} as const

export const eventCodes = { notFound: -32_023, forbidden: -32_024, resourceExhausted: -32_025 } as const

/** Whether the method's params name an event type. */
export function isSubscriptionMethod(method: string): boolean {
  return method === eventMethods.stream || isLeaseMethod(method)
}

/** Whether the method uses a subscription that the server keeps between requests: a poll's or a webhook's. */
export function isLeaseMethod(method: string): boolean {
  return method === eventMethods.poll || method === eventMethods.subscribe || method === eventMethods.unsubscribe
}

export function isEventNotification(method: string): boolean {
  return method.startsWith('notifications/events/')
}

/** Whether the response to this method stays open until one side ends it. */
export function isEndless(method: unknown): boolean {
  return method === listenMethod || method === eventMethods.stream
}
