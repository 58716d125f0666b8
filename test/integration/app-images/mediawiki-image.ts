// Debian's MediaWiki behind PHP's own web server. It reads /etc/mediawiki/LocalSettings.php, and keeps uploads in
// /var/lib/mediawiki/images.
import type { ImageRecipe } from './debian-image.ts';

/** Debian's install scripts would enable them. An extension comes after those that it needs. */
const EXTENSIONS = 'ctype dom fileinfo iconv intl mbstring mysqlnd mysqli posix simplexml tokenizer xml xmlreader';

const PHP_SETTINGS = [
  ...EXTENSIONS.split(' ').map((name) => `extension=${name}`),
  'zend_extension=opcache',
  'display_errors=stderr',
  'memory_limit=256M',
];

export const MEDIAWIKI_IMAGE: ImageRecipe = {
  tag: 'windlass-test-apps/mediawiki:1.39',
  // The last two satisfy the package's need for a web server, for which apt would otherwise choose Apache.
  packages: ['mediawiki', 'php-cli', 'php-mysql', 'php-cgi', 'mini-httpd'],
  user: { name: 'www-data', id: 33, home: '/var/www', folders: ['/var/lib/mediawiki/images'] },
  files: {
    '/etc/php/8.2/cli/php.ini': `${PHP_SETTINGS.join('\n')}\n`,
    '/usr/local/bin/php': '#!/bin/sh\nexec php8.2 "$@"\n',
  },
  instructions: [
    'ENV PHP_CLI_SERVER_WORKERS=2',
    'WORKDIR /var/lib/mediawiki',
    'EXPOSE 80',
    'CMD ["php", "-S", "0.0.0.0:80"]',
  ],
};
