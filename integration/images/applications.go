package images

import (
	"context"
	"slices"
)

// makeApplications makes the files that the images of integration/runtimes share: servers with their clients, and the
// programs with which entry scripts change their user.
func makeApplications(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "applications", tarPath, debian{
		packages: []string{
			"busybox", "postgresql", "mariadb-server-core", "mariadb-client-core", "redis-server", "php-fpm", "nginx",
			"sqlite3", "gosu", "util-linux", "libpam-modules",
		},
		shell: true,
		programs: slices.Concat(postgresPrograms, []string{
			"/usr/sbin/mariadbd", "/usr/bin/mariadb", "/usr/bin/my_print_defaults", "/usr/bin/resolveip",
			"/usr/bin/redis-server", "/usr/bin/redis-cli", "/usr/sbin/php-fpm*", "/usr/sbin/nginx", "/usr/bin/sqlite3",
			"/usr/sbin/gosu", "/usr/bin/setpriv", "/bin/su", "/sbin/runuser",
			"/lib/*/security/pam_rootok.so", "/lib/*/security/pam_unix.so", "/lib/*/security/pam_limits.so",
			"/lib/*/security/pam_keyinit.so",
		}),
		keep: slices.Concat(postgresFiles, []string{
			"/usr/bin/mariadb-install-db", "/usr/share/m*/*.sql", "/usr/share/m*/english", "/usr/share/zoneinfo/UTC",
		}),
		add: map[string]string{"/tmp/": "", "/run/": ""},
	})
}
