// The bundled apps as they were before any correction.

export function withoutCorrections(bundled: Readonly<Record<string, string>>): Record<string, string> {
  const paths = Object.keys(bundled).filter((path) => !path.includes('/former/'));
  return Object.fromEntries(paths.map((path) => [path, bundled[path.replace('/', '/former/1/')] ?? bundled[path]!]));
}
