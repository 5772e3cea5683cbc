import { expect, it } from 'vitest'
import { whyReleaseIsBlocked } from './verdict.ts'

it.each(['stored', 'crash', 'status', 'false-alert'])('blocks a release for one failure of "%s"', (claim) => {
  expect(whyReleaseIsBlocked(100, [{ seed: 7, claim }])).toContain('seed 7')
})

it('tolerates other failures, unless they end most seeds', () => {
  const failed = [1, 2, 3].map((seed) => ({ seed, claim: 'stuck' }))
  expect(whyReleaseIsBlocked(100, failed)).toBeNull()
  expect(whyReleaseIsBlocked(3, failed)).toBe('3 of 3 seeds ended early, so too little was checked')
})

it('blocks a release if many seeds have never used an option or an event', () => {
  expect(whyReleaseIsBlocked(150, [], ['drain'])).toBe('no seed has used drain')
  expect(whyReleaseIsBlocked(20, [], ['drain'])).toBeNull()
})
