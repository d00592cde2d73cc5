package images

import (
	"context"
	"strings"
)

// makeWiki makes an image of MediaWiki with nginx and PHP, and of MariaDB. Each keeps its data in /data, and sets it up
// at its first start.
func makeWiki(ctx context.Context, b *Builder, tarPath string) error {
	programs := strings.Fields(`/usr/sbin/nginx /usr/sbin/php-fpm* /usr/bin/php[0-9]* /usr/sbin/mariadbd
		/usr/bin/mariadb /usr/bin/my_print_defaults /usr/bin/resolveip /usr/lib/php/*/opcache.so`)
	var phpINI strings.Builder
	phpINI.WriteString("zend_extension=opcache\n")
	for name := range strings.FieldsSeq("mysqlnd mysqli ctype dom fileinfo iconv intl mbstring xml") {
		programs = append(programs, "/usr/lib/php/*/"+name+".so")
		phpINI.WriteString("extension=" + name + "\n")
	}

	keep := strings.Fields(`/usr/bin/mariadb-install-db /usr/share/m*/*.sql /usr/share/m*/english
		/usr/share/zoneinfo/UTC /etc/nginx/fastcgi.conf`)
	for path := range strings.FieldsSeq(`[a-z]*.php composer.json includes maintenance resources vendor skins/Vector
		languages/data languages/messages languages/i18n/en.json languages/i18n/*/en.json`) {
		keep = append(keep, "/usr/share/mediawiki/"+path)
	}

	return b.makeDebian(ctx, "wiki", tarPath, base(debian{
		packages: strings.Fields(`nginx php-fpm php-cli php-intl php-mbstring php-mysql php-xml mariadb-server-core
			mariadb-client-core`),
		alone:    []string{"mediawiki", "mediawiki-classes"},
		programs: programs,
		keep:     keep,
		add: map[string]string{
			"/etc/php.ini":          phpINI.String(),
			"/etc/php-fpm.conf":     wikiPool,
			"/etc/nginx/nginx.conf": wikiServer,
			"/mediawiki":            mediaWikiScript,
			"/mariadb":              mariaDBScript,
		},
	}, "/data/", "/var/lib/nginx/", "/var/log/nginx/", "/var/log/mediawiki/"))
}

const wikiPool = `error_log = /tmp/php.log
[www]
user = www-data
listen = 127.0.0.1:9000
clear_env = no
pm = static
pm.max_children = 2
`

const wikiServer = `daemon off;
user www-data;
error_log /dev/stderr warn;
pid /run/nginx.pid;
events {}
http {
  access_log /dev/stdout;
  server {
    listen 80;
    root /usr/share/mediawiki;
    location ~ \.php$ { include fastcgi.conf; fastcgi_pass 127.0.0.1:9000; }
  }
}
`

// mediaWikiScript serves port 80, with the database on the host db.
const mediaWikiScript = `set -e
export PHPRC=/etc/php.ini
if [ ! -e /data/LocalSettings.php ]; then
  /usr/bin/php[0-9]* /usr/share/mediawiki/maintenance/install.php --confpath /data --scriptpath '' --dbserver db \
    --dbuser root --skins Vector --pass 'an example password' Wiki admin
  echo '$wgCacheDirectory = "/data/cache";' >>/data/LocalSettings.php
  chown www-data /data
fi

export MW_CONFIG_FILE=/data/LocalSettings.php
/usr/sbin/php-fpm* --fpm-config /etc/php-fpm.conf
exec /usr/sbin/nginx
`

// mariaDBScript lets in every client.
const mariaDBScript = `set -e
options='--no-defaults --user=root --datadir=/data --innodb-log-file-size=8M --socket=/tmp/mariadb'
[ -d /data/mysql ] || mariadb-install-db $options --force --skip-test-db
exec /usr/sbin/mariadbd $options --skip-grant-tables --skip-name-resolve --pid-file=/tmp/pid
`
