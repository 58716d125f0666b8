// The colours and fonts. The fonts are the system's, so that nothing is loaded from another host.
import { type CSSVariablesResolver, createTheme } from '@mantine/core';

const SANS = 'system-ui, -apple-system, "Segoe UI", Roboto, "Helvetica Neue", Arial, sans-serif';

export const theme = createTheme({
  fontFamily: SANS,
  fontFamilyMonospace: 'ui-monospace, SFMono-Regular, Menlo, Consolas, "Liberation Mono", monospace',
  headings: { fontFamily: SANS, fontWeight: '650' },
  primaryColor: 'blue',
  primaryShade: 8,
  defaultRadius: 'md',
  respectReducedMotion: true,
  colors: {
    dark: [
      '#dfe4ec',
      '#bcc4d1',
      '#9aa4b5',
      '#6c778a',
      '#343d4d',
      '#2a3241',
      '#212835',
      '#191f2a',
      '#12171f',
      '#0d1117',
    ],
  },
});

/** Mantine's secondary text and links miss the contrast that WCAG AA asks for. */
export const resolveCssVariables: CSSVariablesResolver = () => ({
  variables: {},
  light: {
    '--mantine-color-dimmed': '#5a6472',
    '--mantine-color-placeholder': '#687280',
    '--mantine-color-anchor': '#1864ab',
    '--mantine-color-error': '#b42323',
    '--mantine-color-default-border': '#d9dee5',
  },
  dark: { '--mantine-color-placeholder': '#9aa4b5', '--mantine-color-error': '#ff9b9b' },
});
