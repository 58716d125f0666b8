import { describe, expect, test } from 'vitest';
import { DeadlineError } from '../../src/engine/deadline.ts';
import type { Step } from '../../src/engine/step.ts';
import { createSinglePhasePlan, gate, ManualClock, settle, step } from './fixture.ts';

const start = (over: Partial<Step>, options: object = {}) => {
  const clock = new ManualClock();
  const log: string[] = [];
  const plan = createSinglePhasePlan([step('slow', log, { deadlineMs: 1_000, ...over }), step('next', log)]).build();
  return { clock, log, ended: plan.run({ clock, ...options }) };
};

describe('a deadline', () => {
  test('aborts the cell signal and reports that the work has ended', async () => {
    const { clock, log, ended } = start({
      execute: (ctx) =>
        new Promise((_resolve, reject) => ctx.signal.addEventListener('abort', () => reject(ctx.signal.reason))),
    });
    await clock.advance(1_000);
    const { error, cells } = await ended;
    expect(error).toBeInstanceOf(DeadlineError);
    expect(error).toMatchObject({ step: 'slow', targetId: 'a', deadlineMs: 1_000, workEnded: true });
    expect(error?.message).toMatch(/^slow on a .*1000 ms.*has stopped/);
    expect(error?.cause).toMatchObject({ name: 'TimeoutError' });
    expect(cells).toHaveLength(1);
    expect(log.at(-1)).toBe('a slow execute');
    expect(clock.waiting).toBe(0);
  });

  test('waits the grace period for slow work and fails even if it succeeds', async () => {
    const work = gate();
    const { clock, log, ended } = start({ execute: () => work.promise });
    await clock.advance(5_999);
    work.resolve();
    expect((await ended).error).toMatchObject({ workEnded: true });
    expect(log).not.toContain('a slow verify');
    expect(clock.waiting).toBe(0);
  });

  test('is exceeded even if the last method succeeds within the grace period', async () => {
    const work = gate();
    const { clock, ended } = start({ check: () => false, verify: () => work.promise });
    await clock.advance(1_000);
    work.resolve();
    expect((await ended).error).toMatchObject({ name: 'DeadlineError', workEnded: true });
  });

  test('gives up after the grace period, reports that the work may be running, and ignores its late result', async () => {
    const work = gate();
    const notes: string[] = [];
    const { clock, ended } = start(
      {
        async execute(ctx) {
          await work.promise;
          ctx.note('late');
          throw new Error('late');
        },
      },
      { progress: { onNote: (...words: unknown[]) => void notes.push(String(words.at(-1))) } },
    );
    await clock.advance(5_999);
    let over = false;
    void ended.then(() => {
      over = true;
    });
    await settle();
    expect(over).toBe(false);
    await clock.advance(1);
    const { error } = await ended;
    expect(error).toMatchObject({ workEnded: false });
    expect(error?.message).toMatch(/^slow on a .*1000 ms.*may still be running/);
    work.resolve();
    await settle();
    expect(notes).toEqual([]);
    expect(clock.waiting).toBe(0);
  });

  test('has a configurable grace period', async () => {
    const { clock, ended } = start({ execute: () => gate().promise }, { graceMs: 10 });
    await clock.advance(1_010);
    expect((await ended).error).toMatchObject({ workEnded: false });
  });

  test.each(['applicable', 'check', 'verify'] as const)('covers %s as well', async (method) => {
    const { clock, ended } = start({ check: () => false, [method]: () => gate().promise });
    await clock.advance(6_000);
    expect((await ended).error).toBeInstanceOf(DeadlineError);
  });

  test('is for the whole cell, not for each of its methods', async () => {
    const wait = (clock: ManualClock) => new Promise<void>((resolve) => void clock.setTimeout(resolve, 600));
    const clock = new ManualClock();
    const ended = createSinglePhasePlan([
      step('s', [], {
        deadlineMs: 1_000,
        async check() {
          await wait(clock);
          return false;
        },
        execute: () => wait(clock),
      }),
    ])
      .build()
      .run({ clock });
    await clock.advance(2_000);
    expect((await ended).error).toMatchObject({ workEnded: true });
  });

  test('that expires during the journal write prevents execute', async () => {
    const written = gate();
    const { clock, log, ended } = start({}, { journal: { record: () => written.promise } });
    await clock.advance(1_000);
    written.resolve();
    const { error, cells } = await ended;
    expect(error).toBeInstanceOf(DeadlineError);
    expect(cells[0]?.executed).toBe(false);
    expect(log).not.toContain('a slow execute');
  });

  test('does not stop other targets', async () => {
    const clock = new ManualClock();
    const ended = createSinglePhasePlan(
      [step('s', [], { deadlineMs: 10, execute: (_ctx, target) => (target.id === 'a' ? gate().promise : undefined) })],
      ['a', 'b', 'c'],
      1,
    )
      .build()
      .run({ clock, graceMs: 1 });
    await clock.advance(11);
    expect((await ended).cells.map((cell) => cell.outcome)).toEqual(['failed', 'done', 'done']);
  });

  test('in a probe becomes the status', async () => {
    const clock = new ManualClock();
    const probing = createSinglePhasePlan([step('s', [], { deadlineMs: 10, check: () => gate().promise as never })])
      .build()
      .probe({ clock, graceMs: 1 });
    await clock.advance(11);
    expect((await probing)[0]?.status).toMatch(/^check: s on a .*deadline of 10 ms/);
    expect(clock.waiting).toBe(0);
  });

  test('still forwards the cancellation of the run', async () => {
    const abort = new AbortController();
    let reason: unknown;
    const { ended } = start(
      {
        execute: (ctx) =>
          new Promise((resolve) => {
            ctx.signal.addEventListener('abort', () => {
              reason = ctx.signal.reason;
              resolve();
            });
          }),
      },
      { signal: abort.signal },
    );
    await settle();
    abort.abort('stop');
    await ended;
    expect(reason).toBe('stop');
  });

  test('leaves no listener on the run signal and causes no listener warning', async () => {
    const warnings: Error[] = [];
    const warn = (warning: Error) => warnings.push(warning);
    process.on('warning', warn);
    const abort = new AbortController();
    let added = 0;
    const { addEventListener, removeEventListener } = abort.signal;
    abort.signal.addEventListener = (...args: Parameters<typeof addEventListener>) => {
      added++;
      addEventListener.apply(abort.signal, args);
    };
    abort.signal.removeEventListener = (...args: Parameters<typeof removeEventListener>) => {
      added--;
      removeEventListener.apply(abort.signal, args);
    };
    const ids = Array.from({ length: 40 }, (_, at) => `t${at}`);
    await createSinglePhasePlan([step('s', [], { deadlineMs: 1_000, execute: () => settle() })], ids, 40)
      .build()
      .execute({ signal: abort.signal });
    await settle();
    process.off('warning', warn);
    expect(added).toBe(0);
    expect(warnings).toEqual([]);
  });

  test('beyond the maximum timer delay does not expire immediately', async () => {
    const { error } = await createSinglePhasePlan([step('s', [], { deadlineMs: 2 ** 40, execute: () => settle() })])
      .build()
      .run();
    expect(error).toBeUndefined();
  });
});

test('a run leaves no timer behind', async () => {
  const timers = () => process.getActiveResourcesInfo().filter((kind) => kind === 'Timeout').length;
  const before = timers();
  const ids = Array.from({ length: 50 }, (_, at) => `t${at}`);
  await createSinglePhasePlan([step('s', [], { deadlineMs: 60_000 })], ids)
    .build()
    .execute();
  expect(timers() - before).toBeLessThan(10); // the test runner has some of its own
});
