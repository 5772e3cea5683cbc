/** The choice of how long a key or token is valid. */
import type { VNode } from 'preact'
import { Field } from '../../components/forms.tsx'

const hourMs = 3_600_000
const lifetimes = {
  '1 hour': hourMs,
  '1 day': 24 * hourMs,
  '7 days': 7 * 24 * hourMs,
  '30 days': 30 * 24 * hourMs,
  '90 days': 90 * 24 * hourMs,
  '1 year': 365 * 24 * hourMs,
  Never: '',
}

/** The form's `lifetime` is in milliseconds, or empty for no limit. The first option is the default. */
export function LifetimeField({ options }: { options: readonly (keyof typeof lifetimes)[] }): VNode {
  return (
    <Field label="Expires after">
      <select name="lifetime">
        {options.map((option) => (
          <option key={option} value={lifetimes[option]}>
            {option}
          </option>
        ))}
      </select>
    </Field>
  )
}
