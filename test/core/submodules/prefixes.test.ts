// Which submodule URLs are fetched, and from where.
import { expect, it } from 'vitest';
import { parseAccess } from '../../../src/bootstrap/settings/source.ts';
import { parseGitmodules } from '../../../src/core/submodules/gitmodules.ts';
import { findPrefix, locateRepository } from '../../../src/core/submodules/prefixes.ts';

const ACME = 'https://git.example.org/acme';
const find = (url, ...prefixes) =>
  findPrefix(
    prefixes.map((prefix) => ({ prefix })),
    locateRepository(url, `${ACME}/fleet.git`),
  );

it.each([
  '../shop.git',
  '../../other/../acme/shop.git',
  'git@git.example.org:acme/shop.git',
  'ssh://git@git.example.org:2222/acme/shop.git',
  'http://someone:password@GIT.example.org/acme/shop.git/',
])('fetches %s with the transport of its prefix', (url) => {
  for (const prefix of [ACME, `${ACME}/`, `${ACME}/shop.git`]) expect(find(url, prefix).url).toBe(`${ACME}/shop.git`);
  expect(find(url, 'https://git.example.org/', ACME).entry.prefix).toBe(ACME);
});

it.each([
  '../../acme-other/shop.git',
  `${ACME}/../other/shop.git`,
  `${ACME}/%2e%2e/other/shop.git`,
  '../..%2fother/shop.git',
  '../..\\other',
  '../..;/other',
  `${ACME}/shop.git?x`,
  'https://git.example.org:8443/acme/shop.git',
  'https://git.example.org@other.example.org/acme/shop.git',
  'https://git.example.org/',
  '/acme/shop.git',
  'ext::sh -c true',
  '--upload-pack=true',
])('refuses %s', (url) => expect(find(url, ACME)).toBeNull());

it('reads quoted values, comments and Windows line ends in .gitmodules', () => {
  const text =
    '\uFEFF[submodule "a"]\r\n\tPath = "my #1" ; why\r\n[other]\r\nurl = x\r\n[submodule "a"]\r\nurl=../a # y\r\n';
  expect([...parseGitmodules(text)]).toEqual([['my #1', '../a']]);
});

it.each([
  [{ prefix: ACME, sshKeyFile: 'key' }, 'sshKeyFile'],
  [{ prefix: 'git@git.example.org:acme', passwordFile: 'token' }, 'passwordFile'],
  [{ prefix: ACME, username: 'bot' }, 'username'],
  [{ prefix: 'https://bot:token@git.example.org/' }, 'prefix'],
])('refuses the setting %j', (entry, key) => {
  expect(() => parseAccess({ url: ACME, submodules: [entry] })).toThrow(`submodules[0].${key}`);
});
