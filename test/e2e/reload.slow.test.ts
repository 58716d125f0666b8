// `onFileChange: restart` and `signal` on the real engine.
import { expect, it, onTestFinished } from 'vitest';
import { containersOf, docker, Fleet } from './fleet.ts';

const STACK = 'wlt-reload';
const COMPOSE = `services:
  signalled: &base
    image: windlass-test/busybox:1
    command: [sh, -c, 'trap "echo hup; cat /conf" HUP; cat /conf; while :; do sleep 1d & wait; done']
    network_mode: none
    stop_grace_period: 0s
    volumes: ["./signalled:/conf:ro"]
    x-windlass: { onFileChange: "signal:HUP" }
  restarted:
    <<: *base
    volumes: ["$PWD/restarted:/conf:ro"]
    x-windlass: { onFileChange: restart }
`;

it('the same containers read the new content, once', async () => {
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose());
  const deploy = async (content: string) => {
    const folder = `stacks/${STACK}`;
    fleet.push({
      [`${folder}/compose.yaml`]: COMPOSE,
      [`${folder}/signalled`]: content,
      [`${folder}/restarted`]: content,
    });
    const { code, out, err } = await fleet.windlass('apply', '--yes');
    expect(code, out + err).toBe(0);
    return containersOf(STACK);
  };
  const before = await deploy('one\n');
  expect(await deploy('two\n')).toEqual(before);
  expect(docker('logs', `${STACK}-signalled-1`)).toBe('one\nhup\ntwo');
  expect(docker('logs', `${STACK}-restarted-1`)).toBe('one\ntwo');
  expect((await fleet.windlass('plan', '--detailed-exitcode')).code).toBe(0);
});
