/** The range of a page's charts: the latest minutes or days as `range`, or any period as `since` and `until`. */
import type { VNode } from 'preact'
import { ranges, type HistoryRange } from '../client/history.ts'
import { route, setFilter } from '../client/router.ts'
import { Segments } from './forms.tsx'
import { RangeFilter, useRange } from './range-filter.tsx'

export function useChartRange(): HistoryRange {
  const { from, to } = useRange()
  return (from ?? to) === undefined ? (route.value.parameters.range ?? '15m') : { from, to }
}

export function ChartRange(): VNode {
  const range = useChartRange()
  const choose = (age: string): void => {
    setFilter('since', '')
    setFilter('until', '')
    setFilter('range', age)
  }
  return (
    <>
      <Segments label="Range" options={ranges} value={typeof range === 'string' ? range : ''} onChange={choose} />
      <RangeFilter key={route.value.parameters.range} anyLabel="Up to now" hasAges={false} />
    </>
  )
}
