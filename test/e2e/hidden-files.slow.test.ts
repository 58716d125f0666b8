// The warning about volumes that hide the files of a new image, on the real engine.
import { expect, it, onTestFinished } from 'vitest';
import { docker, Fleet } from './fleet.ts';

const STACK = 'wlt-hidden-files';
const COMPOSE = `services:
  app:
    build: .
    command: [sh, -c, 'cp /static-source/* /refreshed; echo row >>/seeded/main.js; touch -d 2100-01-01 /seeded/*; echo row >>/empty/rows; sleep 1d']
    network_mode: none
    stop_grace_period: 0s
    volumes:
      - static:/static
      - refreshed:/refreshed
      - seeded:/seeded
      - empty:/empty
      - unchanged:/unchanged
      - covered:/covered
      - ./Dockerfile:/covered/main.js:ro
      - { type: volume, source: unwanted, target: /unwanted, volume: { nocopy: true } }
volumes: { static: {}, refreshed: {}, seeded: {}, empty: {}, unchanged: {}, covered: {}, unwanted: {} }
`;
const CHANGING = ['static', 'static-source', 'anonymous', 'refreshed', 'seeded', 'covered', 'unwanted'];

it('names the volumes that keep files of an older image, after each release, and no others', async () => {
  const fleet = new Fleet();
  onTestFinished(async () => {
    await fleet.dispose();
    docker('rmi', '-f', ...docker('images', '-q', '-f', `label=com.docker.compose.project=${STACK}`).split('\n'));
  });
  const release = async (version: number): Promise<string[]> => {
    const folder = `stacks/${STACK}`;
    fleet.push({
      [`${folder}/compose.yaml`]: COMPOSE,
      [`${folder}/Dockerfile`]: 'FROM windlass-test/busybox:1\nCOPY files /\nVOLUME /anonymous\n',
      [`${folder}/files/unchanged/main.js`]: 'constant',
      ...Object.fromEntries(CHANGING.map((name) => [`${folder}/files/${name}/main.js`, `${version} ${fleet.dir}`])),
    });
    const { code, err } = await fleet.windlass('apply', '--yes');
    expect(code, err).toBe(0);
    expect(err).not.toContain('cannot compare');
    return [...err.matchAll(/warning: .*"(.+)"/g)].map(([, path]) => path!).sort();
  };
  expect(await release(1)).toEqual([]);
  expect(await release(2)).toEqual(['/anonymous/main.js', '/static/main.js']);
  expect(await release(3)).toEqual(['/anonymous/main.js', '/static/main.js']);
  expect((await fleet.query('events', STACK)).out).toContain('ImageFilesHidden');
  expect(docker('ps', '-a', '-f', `ancestor=${STACK}-app`, '--format', '{{.Names}}')).toBe(`${STACK}-app-1`);
});
