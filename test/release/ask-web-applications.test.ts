// Tests that the gate reaches real applications without labels or `ask` settings, holds their bad updates, and passes
// harmless ones.
import { expect, it, onTestFinished } from 'vitest';
import type { Rehearsal } from '../../src/core/status/rehearsal.ts';
import { docker } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { DOKUWIKI_IMAGE, PROXIES_IMAGE, WSGI_IMAGE } from '../integration/app-images/web-images.ts';
import { AskedStack, type Service } from './asked-stack.ts';

const HOST = 'site.example.test';
const GUNICORN = {
  image: WSGI_IMAGE.tag,
  command: ['gunicorn', '--preload', '--bind', ':80', 'main:app'],
  volumes: ['./main.py:/app/main.py:ro', 'data:/data'],
};

const DJANGO = `import os, sqlite3
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path
settings.configure(SECRET_KEY='test', ROOT_URLCONF='main', ALLOWED_HOSTS=os.environ['NAMES'].split(),
                   MIDDLEWARE=['django.middleware.common.CommonMiddleware'])
def home(request):
    sqlite3.connect(os.environ['DATABASE']).execute('CREATE TABLE IF NOT EXISTS notes (text)')
    return HttpResponse('<title>Notes</title>')
urlpatterns = [path('', home)]
app = get_wsgi_application()
`;

const NGINX = `daemon off; user www-data; pid /tmp/pid; events {}
http {
  access_log off;
  server { listen 80 default_server; return 200 'Another site'; }
  server {
    listen 80;
    server_name ${HOST};
    location / { proxy_pass http://app; proxy_set_header Host $host; }
  }
}
`;

const CADDYFILE = `{
  skip_install_trust
}
${HOST} {
  tls internal
  reverse_proxy app:80
}
`;

const FLASK = `import flask, os, sqlite3
app = flask.Flask('api')
@app.get('/api/health')
def health():
    sqlite3.connect(os.environ['DATABASE']).execute('CREATE TABLE IF NOT EXISTS notes (text)')
    return {'status': 'ok', 'error': None}
`;

/** Returns once the service `app` serves `path`. */
async function deploy(name: string, services: Record<string, Service>, files: Record<string, string>, path = '/') {
  const stack = new AskedStack(`wlt-ask-${name}`, services);
  onTestFinished(() => stack.dispose());
  const entries = Object.entries(files).map(([file, text]) => [`stacks/${stack.name}/${file}`, text]);
  stack.fleet.push(Object.fromEntries(entries));
  await stack.deploy();
  const wait = `until wget -Y off -qO /dev/null --header 'Host: ${HOST}' http://127.0.0.1${path}; do sleep 1; done`;
  docker('exec', stack.getContainer('app'), 'timeout', '120', 'sh', '-c', wait);
  return stack;
}

const select = ({ evidence }: Rehearsal, verdict: string) => evidence?.answers.filter((one) => one.verdict === verdict);

it('judges Django behind nginx, whose host name stands in a mounted file', async () => {
  await Promise.all([PROXIES_IMAGE, WSGI_IMAGE].map(ensureImage));
  const app = { ...GUNICORN, environment: { NAMES: HOST, DATABASE: '/data/notes.db' } };
  const proxy = {
    image: PROXIES_IMAGE.tag,
    command: ['nginx', '-e', 'stderr', '-c', '/nginx.conf'],
    depends_on: { app: { condition: 'service_started', restart: true } },
    ports: ['127.0.0.1::80'],
    volumes: ['./nginx.conf:/nginx.conf:ro'],
  };
  const stack = await deploy('django', { app, proxy }, { 'main.py': DJANGO, 'nginx.conf': NGINX });

  const held = await stack.expectHeld({ app: { environment: { NAMES: 'localhost' } } });
  expect(select(held, 'failed')?.[0]).toMatchObject({ before: { status: 200, host: HOST }, after: { status: 400 } });
  const passed = await stack.expectPassed({ app: { environment: { NAMES: `${HOST} www.${HOST}` } } });
  expect(select(passed, 'same')).toMatchObject([{ after: { host: HOST } }, { after: { host: HOST } }]);
}, 1_200_000);

it('judges DokuWiki behind Caddy with HTTPS, whose error page has the status 200', async () => {
  await Promise.all([PROXIES_IMAGE, DOKUWIKI_IMAGE].map(ensureImage));
  const environment = { SAVE_DIR: '/var/lib/dokuwiki/data', TITLE: 'Notes' };
  const app = { image: DOKUWIKI_IMAGE.tag, environment, volumes: ['pages:/var/lib/dokuwiki/data'] };
  const proxy = {
    image: PROXIES_IMAGE.tag,
    command: ['caddy', 'run', '--adapter', 'caddyfile', '--config', '/Caddyfile'],
    ports: ['127.0.0.1::80', '127.0.0.1::443'],
    volumes: ['./Caddyfile:/Caddyfile:ro', 'certificates:/data'],
  };
  const stack = await deploy('dokuwiki', { app, proxy }, { Caddyfile: CADDYFILE }, '/doku.php');

  const held = await stack.expectHeld({ app: { environment: { SAVE_DIR: '/srv/pages' } } });
  expect(select(held, 'failed')?.[0]).toMatchObject({ after: { status: 200, isErrorPage: true } });
  expect(held.message).not.toContain('Setup Error');
  const passed = await stack.expectPassed({ app: { environment: { TITLE: 'My setup' } } });
  expect(select(passed, 'same')).toMatchObject([
    { service: 'app' },
    { service: 'proxy', after: { port: 80, status: 200, host: HOST } },
    { service: 'proxy', after: { port: 443, status: 200, isTls: true, assets: { missing: 0 } } },
  ]);
}, 1_200_000);

it('judges an API whose / is 404 by its health path', async () => {
  await ensureImage(WSGI_IMAGE);
  const app = { ...GUNICORN, environment: { DATABASE: '/data/notes.db' } };
  const stack = await deploy('api', { app }, { 'main.py': FLASK }, '/api/health');

  const held = await stack.expectHeld({ app: { environment: { DATABASE: '/moved/notes.db' } } });
  expect(select(held, 'failed')).toMatchObject([{ path: '/api/health', after: { status: 500 } }]);
  const passed = await stack.expectPassed({ app: { environment: { TZ: 'Europe/Berlin' } } });
  expect(select(passed, 'same')).toMatchObject([{ path: '/api/health' }]);
}, 1_200_000);
