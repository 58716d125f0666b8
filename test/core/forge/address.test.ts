// Deriving a forge's API address and repository from a git URL.
import { expect, it } from 'vitest';
import {
  buildCompareUrl,
  type ForgeAddress,
  type ForgeKind,
  resolveForgeAddress,
} from '../../../src/core/forge/address.ts';

it.each<[ForgeKind, string, string, string, { url?: string; repository?: string }?]>([
  ['github', 'https://github.com/acme/fleet.git', 'https://api.github.com', 'acme/fleet'],
  ['github', 'https://me:token@github.com/acme/fleet/', 'https://api.github.com', 'acme/fleet'],
  ['github', 'git@github.com:acme/fleet.git', 'https://api.github.com', 'acme/fleet'],
  ['github', 'ssh://git@ssh.github.com:443/acme/fleet.git', 'https://api.github.com', 'acme/fleet'],
  ['github', 'acme@acme.ghe.com:acme/fleet.git', 'https://api.acme.ghe.com', 'acme/fleet'],
  ['github', 'git@git.test:acme/fleet', 'https://git.test/api/v3', 'acme/fleet'],
  ['github', 'alias:acme/fleet', 'https://api.github.com', 'acme/fleet', { url: 'https://api.github.com' }],
  ['gitlab', 'git@gitlab.com:acme/ops/fleet.git', 'https://gitlab.com/api/v4', 'acme/ops/fleet'],
  ['gitlab', 'https://git.test/lab/a/b.git', 'https://git.test/lab/api/v4', 'a/b', { url: 'https://git.test/lab/' }],
  ['gitlab', 'https://git.test/lab/a/b.git', 'https://git.test/lab/api/v4', 'a/b', { repository: 'a/b' }],
  ['gitlab', 'git@git.test:lab/a/b.git', 'https://git.test/lab/api/v4', 'lab/a/b', { url: 'https://git.test/lab' }],
  ['gitea', 'http://git.test:3000/gitea/acme/fleet.git', 'http://git.test:3000/gitea/api/v1', 'acme/fleet'],
  ['gitea', 'ssh://git@git.test:2222/acme/fleet.git', 'https://git.test/api/v1', 'acme/fleet'],
  ['gitea', '[git@git.test:2222]:acme/fleet.git', 'https://git.test/api/v1', 'acme/fleet'],
  ['forgejo', 'git@[2001:db8::1]:acme/fleet.git', 'https://[2001:db8::1]/api/v1', 'acme/fleet'],
  ['gitea', '/srv/fleet.git', 'http://git.test/api/v1', 'a/b', { url: 'http://git.test/api/v1', repository: 'a/b' }],
])('resolves %s at %s', (kind, remote, apiUrl, repository, given = {}) => {
  expect(resolveForgeAddress(kind, remote, given)).toMatchObject({ kind, apiUrl, repository });
});

it.each<[string, { url?: string; repository?: string }, string]>([
  ['/srv/fleet.git', {}, 'url'],
  ['file:///srv/acme/fleet.git', {}, 'url'],
  ['https://git.test/a/b', { url: 'https://me:token@git.test' }, 'url'],
  ['/srv/fleet.git', { url: 'https://git.test' }, 'repository'],
  ['git@git.test:fleet.git', {}, 'repository'],
  ['https://git.test/a/b', { repository: '../user' }, 'repository'],
  ['https://git.test/a/b', { repository: 'a/b?c' }, 'repository'],
  ['https://git.test/a/b', { repository: 'a/b/c' }, 'repository'],
])('rejects %s with %o', (remote, given, field) => {
  expect(resolveForgeAddress('gitea', remote, given)).toMatchObject({ field });
});

it.each<[ForgeKind, string]>([
  ['github', 'compare/main...x/y%231?expand=1'],
  ['gitea', 'compare/main...x/y%231'],
  ['gitlab', '-/merge_requests/new?merge_request%5Bsource_branch%5D=x%2Fy%231&merge_request%5Btarget_branch%5D=main'],
])('links to a new pull request on %s', (kind, path) => {
  const address = resolveForgeAddress(kind, 'git@git.test:a/b.git') as ForgeAddress;
  expect(buildCompareUrl(address, 'main', 'x/y#1')).toBe(`https://git.test/a/b/${path}`);
});
