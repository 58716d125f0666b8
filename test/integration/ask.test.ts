// Tests on a real engine that the gate asks an application which publishes no port, and that the requests reach
// nothing else.
import { createServer } from 'node:http';
import { afterAll, expect, it } from 'vitest';
import { docker, Fleet } from '../e2e/fleet.ts';
import { PROTECTED } from '../protect.ts';

const SITE = 'wlt-ask-site';
const COPY = `${SITE}-drill`;
const HOST = 'site.example.com';
const reachedHost: string[] = [];
const listener = createServer((request, response) => response.end(String(reachedHost.push(request.url!))));
let fleet: Fleet;

afterAll(async () => {
  listener.close();
  await fleet?.dispose();
});

/** Port 80 logs each request and redirects to `target`. The other ports log whatever reaches them, and speak no HTTP. */
const declare = (version: number, status: string, target: string) => ({
  [`stacks/${SITE}/stack.yaml`]: 'apiVersion: windlass/v1\nkind: Stack\nask: { web: { wait: 1s } }\n',
  [`stacks/${SITE}/site.sh`]: `mkdir -p /www/cgi-bin; cd /www/cgi-bin; echo page >/data/page
cat >index.cgi <<'END'
#!/bin/sh
echo "$HTTP_HOST $HTTP_X_FORWARDED_PROTO" >>/tmp/requests
printf 'HTTP/1.0 302 Found\\r\\nLocation: %s\\r\\n\\r\\n' "$TARGET"
END
cat >home <<'END'
#!/bin/sh
printf 'HTTP/1.0 %s\\r\\nContent-Type: text/html\\r\\n\\r\\nprivate' "$STATUS"
END
chmod +x *; touch /tmp/other
nc -lk -p 6379 -e sh -c 'echo asked >>/tmp/other; echo -ERR' &
httpd -p 127.0.0.1:9000 -h /www
exec httpd -f -h /www
`,
  [`stacks/${SITE}/compose.yaml`]: `services:
  web:
    image: windlass-test/busybox:1
    command: sh /site.sh
    stop_grace_period: 0s
    environment: { VERSION: "${version}", STATUS: "${status}", TARGET: "${target}" }
    labels: { traefik.http.routers.site.rule: "Host(\`${HOST}\`)" }
    volumes: ["data:/data", "./site.sh:/site.sh:ro"]
volumes: { data: {} }
`,
});

it('holds an update that answers 500, and asks the live stack only on the port that spoke HTTP', async () => {
  await new Promise<void>((resolve) => listener.listen(0, '127.0.0.1', resolve));
  fleet = new Fleet({ settle: '100ms', settings: PROTECTED });
  fleet.owns(SITE, COPY);
  fleet.removeLeftovers();
  const apply = (...args: Parameters<typeof declare>) => {
    fleet.push(declare(...args));
    return fleet.windlass('apply', '--yes');
  };
  const readLive = (file: string) => docker('exec', `${SITE}-web-1`, 'sh', '-c', `cat /tmp/${file} 2>/dev/null; true`);
  const readRehearsal = async () => JSON.parse((await fleet.query('get', SITE, '-o', 'json')).out).lastRehearsal;
  const home = `https://${HOST}/cgi-bin/home?key=private`;
  const first = await apply(1, '200 OK', home);
  expect(first.code, first.out + first.err).toBe(0);

  expect((await apply(2, '500 Broken', home)).code).not.toBe(0);
  const held = await readRehearsal();
  expect(held).toMatchObject({ outcome: 'failed', step: 'ask', code: 'ANSWER_FAILED' });
  expect(held.evidence.answers).toMatchObject([
    { service: 'web', before: { port: 80, status: 200, path: '/cgi-bin/home' }, after: { status: 500 } },
  ]);
  expect(JSON.stringify(held)).not.toContain('private');
  expect(readLive('requests')).toBe('');

  // A redirect to an address that the controller could reach ends at the copy.
  const { port } = listener.address() as { port: number };
  const fix = await apply(3, '200 OK', `http://127.0.0.1:${port}/cgi-bin/home`);
  expect(fix.code, fix.out + fix.err).toBe(0);
  expect((await readRehearsal()).evidence.answers).toMatchObject([{ verdict: 'same' }]);
  expect(readLive('requests')).toBe(`${HOST} https`);
  expect(readLive('other')).toBe('');
  expect(reachedHost).toEqual([]);
  expect(docker('ps', '-aq', '--filter', `label=com.docker.compose.project=${COPY}`)).toBe('');
});
