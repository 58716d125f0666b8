import { describe, expect, it } from 'vitest';
import { renderTemplate } from '../../../../src/core/render/app/template.ts';

const render = (template: string, context: Record<string, unknown> = {}) => renderTemplate(template, context);

describe('a template', () => {
  it('writes values unescaped, or as YAML with `tojson`', () => {
    const context = { a: '<"x": y>', n: 3, list: [1, 'b'], none: null };
    expect(render('{{ a }} {{ n }} {{ none }}\n', context)).toEqual({ text: '<"x": y> 3 none\n' });
    expect(render('a: {{ a | tojson }}, l: {{ list | tojson }}', context)).toEqual({
      text: 'a: "\\u003c\\"x\\": y\\u003e", l: [1,"b"]',
    });
  });

  // MiniJinja 3 renders each of these differently, so an upgrade to it would recreate containers with other values.
  it.each([
    ['{{ on }} {{ [on, none] | join(",") }}', 'true true,none'],
    ['{% for key in map %}{{ key }}{% endfor %}', 'ab'],
    ['{{ map | tojson }}', '{"a":2,"b":1}'],
    ['{{ 2.5 | round }}', '3.0'],
  ])('renders %s as every release has', (template, text) => {
    expect(render(template, { on: true, map: { b: 1, a: 2 } })).toEqual({ text });
  });

  it.each([
    ['an undefined name', 'a\n{{ vars.b }}', 2, /undefined/],
    ['an undefined name in a condition', '{% if nothing.b %}x{% endif %}', 1, /undefined/],
    ['a syntax error', 'a\n\n{{ b ', 3, /syntax error: unexpected end of input/],
    ['an unknown filter', '{{ 1 | nope }}', 1, /nope/],
    [
      'a loop that runs too long',
      '{% for i in range(9000) %}{% for j in range(9000) %}{% endfor %}{% endfor %}',
      1,
      /takes too long/,
    ],
    ['a macro that calls itself', '{% macro f() %}{{ f() }}{% endmacro %}{{ f() }}', 1, /recursion/],
    ['another file', '{% include "/etc/passwd" %}', 1, /not found/],
    ['too long a result', '{{ "a" * 5000000 }}', 0, /larger than/],
  ])('is refused for %s', (_, template, line, error) => {
    expect(render(template, { vars: {} })).toMatchObject({ line, error: expect.stringMatching(error) });
  });

  it('cannot access JavaScript prototypes', () => {
    for (const name of ['constructor', '__proto__', 'toString'])
      expect(render(`{{ x.${name} }}`, { x: {} })).toHaveProperty('error');
  });

  it('renders after an earlier template failed', () => {
    render('{{ nothing }}');
    expect(render('{{ 1 + 1 }}')).toEqual({ text: '2' });
  });
});
