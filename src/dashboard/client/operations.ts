/**
 * The types of the operations that the dashboard uses. To use another one, name it in a page and run "npm run docs".
 */
import type { z } from 'zod'
import type { Result } from '../../operations/operation.ts'
import type { routes } from './routes.ts'

export type OperationName = keyof typeof routes

/** Whether the operation needs no credential. */
export function isPublic(name: OperationName): boolean {
  return /^(?:login\.|node\.ready$|invitation\.(?:preview|accept))/.test(name)
}

type Declared<Name extends OperationName> = NonNullable<(typeof routes)[Name][3]>
export type Input<Name extends OperationName> = z.input<Declared<Name>['input']>
export type Output<Name extends OperationName> = Result<Declared<Name>['output']>

export type Status = Output<'cluster.status'>
export type Member = Status['members'][number]
export type Server = Output<'server.list'>['servers'][number]
export type ServerDetail = Output<'server.show'>
export type Run = Output<'run.show'>
export type Step = Run['steps'][string]
export type Task = NonNullable<Step['items']>[number]
export type History = Output<'history.show'>
export type Series = History['series'][number]
export type Alert = Output<'alert.list'>['alerts'][number]
