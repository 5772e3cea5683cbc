/** Chooses a range of time, and keeps it in the URL as `since` and `until`. */
import type { VNode } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { route, setFilter } from '../client/router.ts'
import { dayRange, fromLocalInput, rangePresets, timeOf, toLocalInput } from '../core/time-range.ts'

const custom = 'Custom range'

/** The URL's range in Unix milliseconds. An age counts from when it was chosen, so that a query keeps its input. */
export function useRange(): { from: number | undefined; to: number | undefined } {
  const { since, until } = route.value.parameters
  return useMemo(() => ({ from: timeOf(since, Date.now()), to: timeOf(until, Date.now()) }), [since, until])
}

/** `anyLabel` names what the page shows without a range. */
export function RangeFilter({
  anyLabel = 'Any time',
  hasAges = true,
}: {
  anyLabel?: string
  hasAges?: boolean
}): VNode {
  const { since = '', until = '' } = route.value.parameters
  const { from, to } = useRange()
  const [isEditing, setIsEditing] = useState(false)
  const presets = [
    { label: anyLabel, since: '', until: '' },
    ...(hasAges ? [...rangePresets] : []).map(([age, label]) => ({ label, since: age, until: '' })),
    { label: 'Today', ...dayRange(0, Date.now()) },
    { label: 'Yesterday', ...dayRange(1, Date.now()) },
  ]
  const current = isEditing ? undefined : presets.find((each) => each.since === since && each.until === until)
  const choose = (label: string): void => {
    const preset = presets.find((each) => each.label === label)
    setIsEditing(preset === undefined)
    if (preset === undefined) return
    setFilter('since', preset.since)
    setFilter('until', preset.until)
  }
  const bound = (label: string, name: string, time: number | undefined): VNode => (
    <label class="row">
      {label}
      <input
        type="datetime-local"
        value={toLocalInput(time)}
        onChange={({ currentTarget }) => {
          setIsEditing(true)
          setFilter(name, fromLocalInput(currentTarget.value))
        }}
      />
    </label>
  )
  return (
    <>
      <select
        aria-label="Time range"
        value={current?.label ?? custom}
        onChange={(event) => choose(event.currentTarget.value)}
      >
        {[...presets.map(({ label }) => label), custom].map((label) => (
          <option key={label}>{label}</option>
        ))}
      </select>
      {current === undefined && (
        <div class="row end range-bounds">
          {bound('From', 'since', from)}
          {bound('To', 'until', to)}
        </div>
      )}
    </>
  )
}
