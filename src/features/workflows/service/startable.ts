/** Lists the workflows that a caller may start. It shows what a tool's listing would show, and nothing of the steps. */
import type { z } from 'zod'
import type { RequestContext } from '../../../model/identity/principal.ts'
import type { View } from '../../../operations/operation.ts'
import { pageOf } from '../../../operations/paging.ts'
import { isObject } from '../../../std/is-object.ts'
import type { Definition } from '../definition/schema.ts'
import { hasSecretInputs } from '../definition/secret-inputs.ts'
import { usesOf } from '../definition/uses.ts'
import { workflowRun, type workflowStartable } from '../api/operations.ts'
import type { WorkflowServices } from './index.ts'

export type StartRules = {
  readonly isToolForbidden: (tool: string, caller: RequestContext) => boolean
  /** Whether a policy denies the start, whatever its inputs are. */
  readonly isAlwaysDenied: (workflow: string, caller: RequestContext) => boolean
}

export type ListStartable = (
  input: z.output<typeof workflowStartable.input>,
  caller: RequestContext,
) => Promise<View<typeof workflowStartable.output>>

export function startableWorkflows({ runtime, inspector }: WorkflowServices, rules: StartRules): ListStartable {
  const { tables, definitions, pacer } = runtime

  /** A run acts as its caller, so it also needs the tools and the child workflows that it names. */
  function mayRun(root: string, caller: RequestContext): boolean {
    const names = new Set([root])
    for (const name of names) {
      const workflow = tables.workflows.get(name)
      if (workflow === undefined || !definitions.mayStart(name, caller) || rules.isAlwaysDenied(name, caller))
        return false
      for (const { call } of usesOf(definitions.compiled(workflow).definition)) {
        if (call.tool !== undefined && rules.isToolForbidden(call.tool, caller)) return false
        if (call.workflow !== undefined) names.add(call.workflow)
      }
    }
    return true
  }

  return async ({ name: only, ...page }, caller) => {
    if (!inspector.mayInvoke(caller, workflowRun)) return { workflows: [] }
    const found: { name: string; description: string; inputs: unknown }[] = []
    for (const name of only === undefined ? tables.workflows.keys({ after: page.after }) : [only]) {
      await pacer.run(() => {
        if (!mayRun(name, caller)) return
        const workflow = definitions.find(name)
        const inputs = only === undefined ? undefined : shownInputs(definitions.compiled(workflow).definition)
        found.push({ name, description: workflow.description, inputs })
      })
      if (found.length > page.limit) break
    }
    const { items, next } = pageOf(found, page, { key: ({ name }) => name })
    return { workflows: items, next }
  }
}

function shownInputs(definition: Definition): unknown {
  return hasSecretInputs(definition) ? withoutValues(definition.inputs) : definition.inputs
}

const valueKeywords = new Set(['default', 'examples', 'const', '$comment'])
const keywordsOfSecret = new Set(['type', 'title', 'description', 'writeOnly'])
const mapsOfSchemas = new Set(['properties', 'patternProperties', 'dependentSchemas', '$defs', 'definitions'])

/** A secret's default can also stand in an enclosing or a referenced schema, so no default is kept. */
function withoutValues(schema: unknown): unknown {
  if (Array.isArray(schema)) return schema.map(withoutValues)
  if (!isObject(schema)) return schema
  const hasDefault = (name: string): boolean => {
    const property = isObject(schema.properties) && schema.properties[name]
    return isObject(property) && 'default' in property
  }
  function shown(keyword: string, value: unknown): unknown {
    if (keyword === 'required' && Array.isArray(value)) return value.filter((name: string) => !hasDefault(name))
    if (!mapsOfSchemas.has(keyword) || !isObject(value)) return withoutValues(value)
    return Object.fromEntries(Object.entries(value).map(([name, member]) => [name, withoutValues(member)]))
  }
  return Object.fromEntries(
    Object.entries(schema)
      .filter(([keyword]) => (schema.writeOnly === true ? keywordsOfSecret.has(keyword) : !valueKeywords.has(keyword)))
      .map(([keyword, value]) => [keyword, shown(keyword, value)]),
  )
}
