// Tests which changes of a service may bring a new password.
import { expect, it } from 'vitest';
import { findPasswordChange } from '../../../src/core/diff/password-changes.ts';

const desire = (service) => ({ services: [{ name: 'app', fields: {}, mounts: [], ...service }] });

it.each([
  ['environment.DB_PW', 'a', 'b', 'likely'],
  ['environment.DATABASE', '~0123', '~4567', 'likely'],
  ['environment.DATABASE', 'app:one@tcp(db)/shop', 'app:two@tcp(db)/shop', 'likely'],
  ['command.2', 'serve --password one', 'serve --password two', 'likely'],
  ['secrets.0.source', 'db1', 'db2', 'likely'],
  ['environment.KENNWORT', 'first', 'second', 'possible'],
  ['environment.VERSION', '1.2.3', '1.2.4', 'none'],
  ['environment.TZ', undefined, 'Europe/Berlin', 'none'],
  ['image', 'app:first', 'app:second', 'none'],
])('judges %s, from %s to %s', (path, before, after, expected) => {
  const [old, next] = [before, after].map((value) => desire({ fields: value ? { [path]: value } : {} }));
  expect(findPasswordChange(old, next)).toBe(expected);
});

it.each([
  ['secret', 'db', 'likely'],
  ['bind', '/app/.env', 'likely'],
  ['bind', '/app/config.php', 'possible'],
])('judges the %s at %s', (kind, target, expected) => {
  const [old, next] = ['one', 'two'].map((digest) => desire({ mounts: [{ kind, target, digest }] }));
  expect(findPasswordChange(old, next)).toBe(expected);
  expect(findPasswordChange(old, old)).toBe('none');
});
