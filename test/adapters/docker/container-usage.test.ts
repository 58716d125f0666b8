// The arithmetic of a container's statistics, on both versions of cgroups.
import { expect, it } from 'vitest';
import { computeUsage } from '../../../src/adapters/docker/container-usage.ts';

const CPU = {
  precpu_stats: { cpu_usage: { total_usage: 1_000 }, system_cpu_usage: 10_000, online_cpus: 4 },
  cpu_stats: { cpu_usage: { total_usage: 2_500 }, system_cpu_usage: 14_000, online_cpus: 4 },
};

it.each([{ inactive_file: 30 }, { total_inactive_file: 30, inactive_file: 5 }])('leaves out the cache: %o', (stats) => {
  const usage = computeUsage({ ...CPU, memory_stats: { usage: 100, limit: 200, stats } });
  expect(usage).toEqual({ cpuPercent: 150, memoryBytes: 70, memoryLimitBytes: 200 });
});

it('reports nothing that was not measured', () => {
  expect(computeUsage({ ...CPU, memory_stats: {} })).toMatchObject({ memoryBytes: null, memoryLimitBytes: null });
  expect(computeUsage({ ...CPU, precpu_stats: { cpu_usage: { total_usage: 0 } } })).toBeNull();
});
