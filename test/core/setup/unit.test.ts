// The unit that `windlass setup` installs.
import { expect, it } from 'vitest';
import { readPackagedUnit } from '../../../src/bootstrap/package-files.ts';
import { hasOwnLines, renderUnit } from '../../../src/core/setup/unit.ts';

const packaged = readPackagedUnit();
const usual = {
  settingsPath: '/etc/windlass/windlass.yaml',
  workDir: '/etc/windlass',
  isSystem: true,
  command: null,
  extraPath: [],
};

it('is the packaged one for a usual installation', () => {
  expect(renderUnit(packaged, usual)).toBe(packaged);
});

it("has a user's paths and program, and nothing of the system's", () => {
  const own = { settingsPath: '/home/a/w.yaml', workDir: '/home/a', command: ['/opt/node', '/opt/main.js'] };
  const unit = renderUnit(packaged, { ...own, isSystem: false, extraPath: ['/home/a/bin'] });
  expect(unit).toContain('ExecReload=/opt/node /opt/main.js run --check --config /home/a/w.yaml\n');
  expect(unit).toContain('Environment=PATH=/home/a/bin:/usr/');
  expect(unit).not.toMatch(/\/etc\/windlass|User=|multi-user|StateDirectory/);
});

it('refuses a path that systemd would read differently', () => {
  expect(() => renderUnit(packaged, { ...usual, workDir: '/srv/100%' })).toThrow('/srv/100%');
});

it('replaces the unit of an earlier release, but not an edited one', () => {
  const released = packaged.replace(/^(?:ExecReload|PartOf)=.*\n/gm, '').replace('=always', '=on-failure');
  expect(hasOwnLines(released, packaged)).toBe(false);
  expect(hasOwnLines(released.replace('User=root', 'User=deploy'), packaged)).toBe(true);
});

it('replaces the unit of another kind of installation, but not one with a wrapper or a flag of its owner', () => {
  const commands = [null, ['/usr/bin/windlass'], ['/opt/bin/node', '/opt/main.js']];
  const units = commands.map((command) => renderUnit(packaged, { ...usual, command }));
  for (const wanted of units) {
    for (const installed of units) expect(hasOwnLines(installed, wanted)).toBe(false);
    expect(hasOwnLines(wanted.replace('ExecStart=', 'ExecStart=/usr/bin/nice '), wanted)).toBe(true);
    expect(hasOwnLines(wanted.replace(' run ', ' run --settle 1m '), wanted)).toBe(true);
  }
});
