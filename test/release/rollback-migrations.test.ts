// Releases that migrate a real PostgreSQL with real Alembic or Django and then crash. Both kinds of rollback must bring
// the old version back on the newer schema.
import { beforeAll, expect, it, onTestFailed, onTestFinished } from 'vitest';
import { docker, Fleet, until } from '../e2e/fleet.ts';
import { ensureImage } from '../integration/app-images/debian-image.ts';
import { POSTGRES_15_IMAGE } from '../integration/app-images/postgres-images.ts';
import { PYTHON_IMAGE } from '../integration/app-images/python-image.ts';

const WAIT_MS = 300_000;

interface Tool {
  readonly name: string;
  readonly migrate: string;
  readonly serve: string;
  /** Alembic refuses a revision that it does not know, but Django ignores such a migration. */
  readonly refusesNewerSchema: boolean;
  /** The files that all releases have. The server answers with its release and the number of orders. */
  readonly files: Readonly<Record<string, string>>;
  /** The first migration creates the table, and each later one adds a column. */
  writeMigration(release: number): Record<string, string>;
}

const ALEMBIC: Tool = {
  name: 'alembic',
  migrate: 'python3 -m alembic upgrade head',
  serve: 'python3 server.py',
  refusesNewerSchema: true,
  files: {
    'alembic.ini': '[alembic]\nscript_location = migrations\n',
    'migrations/env.py': `from alembic import context
from sqlalchemy import create_engine

with create_engine("postgresql://postgres@db").connect() as connection:
    context.configure(connection=connection)
    with context.begin_transaction():
        context.run_migrations()
`,
    'server.py': `from wsgiref.simple_server import make_server
from sqlalchemy import create_engine
from release import RELEASE

engine = create_engine("postgresql://postgres@db")

def respond(environ, start_response):
    start_response("200 OK", [])
    return [f"release {RELEASE}, {engine.scalar('select count(*) from orders')} orders".encode()]

make_server("", 8000, respond).serve_forever()
`,
  },
  writeMigration: (release) => ({
    [`migrations/versions/${release}.py`]: `import sqlalchemy as sa
from alembic import op

revision = "r${release}"
down_revision = ${release === 1 ? 'None' : `"r${release - 1}"`}

def upgrade():
    ${
      release === 1
        ? 'op.create_table("orders", sa.Column("id", sa.Integer, primary_key=True))'
        : `op.add_column("orders", sa.Column("note${release}", sa.Text))`
    }
`,
  }),
};

const DJANGO: Tool = {
  name: 'django',
  // The checks import the application, so they would let the migration of a crashing release fail too.
  migrate: 'python3 -m django migrate --skip-checks --settings settings',
  serve: 'python3 server.py',
  refusesNewerSchema: false,
  files: {
    'settings.py': `SECRET_KEY = "test"
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS = ["shop"]
ROOT_URLCONF = "shop.urls"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "HOST": "db", "USER": "postgres", "NAME": "postgres"}}
`,
    'server.py': `from django.core.management import execute_from_command_line
import release

execute_from_command_line(["manage", "runserver", "--noreload", "--settings", "settings", "8000"])
`,
    'shop/__init__.py': '',
    'shop/migrations/__init__.py': '',
    'shop/models.py': `from django.db import models

class Order(models.Model):
    class Meta:
        db_table = "orders"
`,
    'shop/urls.py': `from django.http import HttpResponse
from django.urls import path
from release import RELEASE
from shop.models import Order

urlpatterns = [path("", lambda request: HttpResponse(f"release {RELEASE}, {Order.objects.count()} orders"))]
`,
  },
  writeMigration: (release) => ({
    [`shop/migrations/000${release}_step.py`]: `from django.db import migrations, models

class Migration(migrations.Migration):
    dependencies = [${release === 1 ? '' : `("shop", "000${release - 1}_step")`}]
    operations = [${
      release === 1
        ? 'migrations.CreateModel("Order", [("id", models.AutoField(primary_key=True))], {"db_table": "orders"})'
        : `migrations.AddField("Order", "note${release}", models.TextField(null=True))`
    }]
`,
  }),
};

const writeCompose = ({ migrate, serve }: Tool): string => `x-app: &app
  image: ${PYTHON_IMAGE.tag}
  working_dir: /app
  volumes: ["./app:/app:ro"]
  stop_signal: SIGKILL
services:
  db:
    image: ${POSTGRES_15_IMAGE.tag}
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: { test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1h, start_period: 5m, start_interval: 1s }
  migrate:
    <<: *app
    command: ${migrate}
    depends_on: { db: { condition: service_healthy } }
  app:
    <<: *app
    command: ${serve}
    healthcheck: { test: [CMD, wget, -qO-, "127.0.0.1:8000"], interval: 1h, start_period: 5m, start_interval: 1s }
    depends_on: { migrate: { condition: service_completed_successfully } }
volumes: { data: {} }
`;

beforeAll(() => Promise.all([ensureImage(POSTGRES_15_IMAGE), ensureImage(PYTHON_IMAGE)]), 900_000);

it.each([ALEMBIC, DJANGO])('rolls a release back that has migrated with $name', { timeout: 900_000 }, async (tool) => {
  const stack = `wlt-rollback-${tool.name}`;
  const fleet = new Fleet();
  onTestFinished(() => fleet.dispose());
  const push = (release: number, { crashes = false, onFailure = '' } = {}): string => {
    const files = {
      ...tool.files,
      ...tool.writeMigration(release),
      'release.py': `RELEASE = ${release}\n${crashes ? 'raise SystemExit("a setting is missing")\n' : ''}`,
    };
    return fleet.push({
      ...Object.fromEntries(Object.entries(files).map(([path, text]) => [`stacks/${stack}/app/${path}`, text])),
      [`stacks/${stack}/compose.yaml`]: writeCompose(tool),
      [`stacks/${stack}/stack.yaml`]: `apiVersion: windlass/v1\nkind: Stack\n${onFailure}\n`,
    });
  };
  const query = (sql: string): string => docker('exec', `${stack}-db-1`, 'psql', '-qtAU', 'postgres', '-c', sql);
  const askApp = (): string => docker('exec', `${stack}-app-1`, 'wget', '-qO-', '127.0.0.1:8000');
  const readStatus = async () => JSON.parse((await fleet.query('get', stack, '-o', 'json')).out);
  const waitForReason = (commit: string, expected: string) =>
    until(
      async () => (await readStatus()).conditions.find(({ type }) => type === 'Ready'),
      (ready) => ready?.revision === commit && ready.reason === expected,
      WAIT_MS,
    );

  push(1);
  fleet.removeLeftovers();
  expect(await fleet.windlass('apply', '--yes')).toMatchObject({ code: 0 });
  query('insert into orders default values');
  const controller = fleet.start();
  onTestFailed(() => console.error(controller.lines.join('\n')));

  await waitForReason(push(2, { crashes: true, onFailure: 'onFailure: rollback' }), 'RolledBack');
  expect(query('select count(note2) from orders')).toBe('0');
  expect(askApp()).toBe('release 1, 1 orders');
  expect((await readStatus()).applied.failedOneShots).toEqual(tool.refusesNewerSchema ? ['migrate'] : undefined);

  await waitForReason(push(3, { crashes: true }), 'CrashLoop');
  expect(query('select count(note3) from orders')).toBe('0');
  const rollback = await fleet.windlass('rollback', stack, '--yes');
  expect(rollback.code, rollback.err).toBe(0);
  expect(rollback.err.includes('warning: service migrate exited')).toBe(tool.refusesNewerSchema);
  expect(askApp()).toBe('release 1, 1 orders');

  await waitForReason(push(4), 'Succeeded');
  expect(askApp()).toBe('release 4, 1 orders');
});
