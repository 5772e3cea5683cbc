/**
 * Compares what a tool returns with its `outputSchema`, in types alone. Only a result that cannot match is an error. A
 * wider type, such as `string` for an enum or `unknown` for a member, may be right at run time, where the schema checks
 * it.
 */

/** The schema validates the result, so the result must have the schema's input type. */
export type OutputSchema<Input> = {
  readonly '~standard': {
    readonly vendor: string
    readonly types?: { readonly input?: Input; readonly output: unknown } | undefined
  }
}

/** `Given` is every possible result until the compiler has inferred it. */
export type CheckedOutput<Given, Wanted> = unknown extends Wanted
  ? object
  : object | string extends Awaited<Given>
    ? object
    : false extends Branch<Awaited<Given>, Wanted>
      ? { readonly 'the result of execute does not match outputSchema': never }
      : object

/** Distributes over the types that the function's branches return. */
type Branch<Given, Wanted> = unknown extends Given
  ? true
  : Given extends { readonly content: readonly { readonly type: string }[] }
    ? Given extends { readonly isError: boolean }
      ? true
      : 'structuredContent' extends keyof Given
        ? Overlaps<Given['structuredContent'], Wanted | undefined>
        : 'isError' extends keyof Given
          ? true
          : Overlaps<Given, Wanted>
    : Given extends undefined | null
      ? true
      : Overlaps<Given, Wanted>

type Overlaps<Given, Wanted> = unknown extends Given | Wanted
  ? true
  : [Given] extends [Wanted]
    ? true
    : true extends Pairs<Given, Wanted>
      ? true
      : false

type Pairs<Given, Wanted> = Given extends unknown ? (Wanted extends unknown ? Pair<Given, Wanted> : never) : never

type Pair<Given, Wanted> = Given extends Wanted
  ? true
  : Given extends readonly (infer Item)[]
    ? Wanted extends readonly (infer WantedItem)[]
      ? Overlaps<Item, WantedItem>
      : false
    : Given extends object
      ? Wanted extends object
        ? Members<Given, Wanted>
        : false
      : Wanted extends Given
        ? true
        : false

type Members<Given, Wanted> = [keyof Given] extends [never]
  ? true
  : string extends keyof Given
    ? true
    : false extends { [Key in keyof Wanted]-?: Member<Given, Wanted, Key> }[keyof Wanted]
      ? false
      : true

type Member<Given, Wanted, Key extends keyof Wanted> = Key extends keyof Given
  ? Overlaps<Given[Key], Wanted[Key]>
  : object extends Pick<Wanted, Key>
    ? true
    : false
