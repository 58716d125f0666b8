// Debian's web servers and applications, for the tests that ask an application for its pages.
import type { ImageRecipe } from './debian-image.ts';

const USER = { name: 'www-data', id: 33, home: '/data', folders: ['/data'] };

/** Holds nginx and Caddy. A service chooses one with its command. */
export const PROXIES_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/proxies:1',
  packages: ['nginx', 'caddy'],
  user: { ...USER, folders: ['/data', '/var/lib/nginx'] },
  files: {},
  instructions: ['ENV HOME=/data'],
};

/** Django and Flask with Gunicorn. The application is mounted at /app. */
export const WSGI_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/wsgi:1',
  packages: ['python3-django', 'python3-flask', 'gunicorn', 'tzdata'],
  user: USER,
  files: {},
  instructions: ['WORKDIR /app', 'ENV PYTHONPYCACHEPREFIX=/tmp'],
};

/** DokuWiki behind PHP's own web server. It looks for its pages in the folder that `SAVE_DIR` names. */
export const DOKUWIKI_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/dokuwiki:1',
  packages: ['dokuwiki', 'php-cli', 'php-cgi'],
  user: { ...USER, folders: ['/var/lib/dokuwiki/data'] },
  files: {
    '/etc/php/8.2/cli/php.ini': 'extension=ctype\nextension=xml\ndisplay_errors=stderr\n',
    '/etc/dokuwiki/local.php': "<?php\n$conf['savedir'] = getenv('SAVE_DIR');\n$conf['title'] = getenv('TITLE');\n",
  },
  instructions: ['WORKDIR /usr/share/dokuwiki', 'CMD ["php8.2", "-S", "0.0.0.0:80"]'],
};
