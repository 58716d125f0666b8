// The translation of resolved models between Compose versions, and back into Compose files.
import { describe, expect, it } from 'vitest';
import { toCanonicalModel } from '../../../src/core/render/compose-dialect.ts';
import { toComposeInput } from '../../../src/core/render/compose-input.ts';

const project = (service, rest = {}) => JSON.stringify({ services: { web: service }, ...rest });
const binds = (...options) => project({ volumes: options.map((bind) => ({ type: 'bind', source: '/a', bind })) });
const readService = (service, version = 'compose2') =>
  JSON.parse(toComposeInput(project(service), version)).services.web;

describe('create_host_path', () => {
  const compose2 = binds(
    { create_host_path: true },
    {},
    { selinux: 'z', create_host_path: true, recursive: 'disabled' },
    undefined,
  );
  const compose5 = binds({}, { create_host_path: false }, { selinux: 'z', recursive: 'disabled' }, undefined);

  it('has one spelling, whichever version resolved the project', () => {
    expect(toCanonicalModel(compose5, 'compose5')).toBe(compose2);
    expect(toCanonicalModel(compose2, 'compose2')).toBe(compose2);
  });

  it('keeps its meaning for the version that reads the model', () => {
    expect(toComposeInput(compose2, 'compose5')).toBe(compose5);
    expect(toComposeInput(compose2, 'compose2')).toBe(compose2);
  });
});

describe('toComposeInput', () => {
  it('drops only the optional dependencies on services that the model lacks', () => {
    const optional = { condition: 'service_started', required: false };
    const required = { condition: 'service_started', required: true };
    const services = { web: { depends_on: { db: optional, cache: optional, queue: required } }, cache: {} };
    const input = JSON.parse(toComposeInput(JSON.stringify({ services }), 'compose2'));
    expect(input.services.web.depends_on).toEqual({ cache: optional, queue: required });
  });

  it.each([
    [
      { ulimits: { core: {}, nofile: { hard: 9 }, memlock: -1 } },
      { ulimits: { core: { soft: 0, hard: 0 }, nofile: { soft: 0, hard: 9 }, memlock: -1 } },
    ],
    [{ build: { ulimits: { core: {} } } }, { build: { ulimits: { core: { soft: 0, hard: 0 } } } }],
    [
      { memswap_limit: '-1', mem_limit: '64' },
      { memswap_limit: -1, mem_limit: '64' },
    ],
    [
      { blkio_config: { weight: 1, device_read_bps: [{ Path: '/dev/A', Rate: '5' }] } },
      { blkio_config: { weight: 1, device_read_bps: [{ path: '/dev/A', rate: '5' }] } },
    ],
    [
      { gpus: [{ driver: 'x' }, { count: -1 }, { device_ids: ['0'] }] },
      { gpus: [{ driver: 'x', count: 0 }, { count: -1 }, { device_ids: ['0'] }] },
    ],
    [{ labels: { a$$b: '$$c' } }, { labels: { a$b: '$$c' } }],
  ])('repairs %j', (output, input) => expect(readService(output)).toEqual(input));

  it('keeps an empty config', () => {
    const configs = { empty: { name: 'e' }, file: { file: '/f' } };
    expect(JSON.parse(toComposeInput(project({}, { configs }), 'compose5')).configs).toEqual({
      empty: { name: 'e', content: '' },
      file: { file: '/f' },
    });
  });

  it('escapes the characters that YAML would reject or fold', () => {
    expect(toComposeInput(project({ hostname: '\u007f\u0085é' }), 'compose2')).toContain('"\\u007f\\u0085é"');
  });
});
