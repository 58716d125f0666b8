// Checks the guide's Renovate rule for databases against image names as people write them.
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';

const guide = readFileSync(new URL('../docs/guides/update-safely-with-renovate.md', import.meta.url), 'utf8');
const patterns: string[] = JSON.parse(/```json\n(.*?)```/s.exec(guide)![1]!).packageRules.at(-1).matchPackageNames;

it('keeps databases from automatic merges, whatever their registry or vendor', () => {
  const databases = `postgres docker.io/library/postgres public.ecr.aws/docker/library/postgres bitnami/postgresql
    ghcr.io/immich-app/postgres postgis/postgis pgvector/pgvector tensorchord/pgvecto-rs timescale/timescaledb-ha
    lscr.io/linuxserver/mariadb jc21/mariadb-aria mysql/mysql-server mongo`.split(/\s+/);
  const isHeld = (name: string): boolean => patterns.some((pattern) => new RegExp(pattern.slice(1, -1)).test(name));
  expect([...databases, 'nginx', 'docker.io/library/traefik', 'gitea/gitea'].filter(isHeld)).toEqual(databases);
});
