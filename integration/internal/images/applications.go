package images

import (
	"context"
	"slices"
	"strings"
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

// makeDaemons makes the files of an image with programs that check the owners of files, and with supervisors for them.
func makeDaemons(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "daemons", tarPath, debian{
		packages: strings.Fields(`busybox-static acl at cron dpkg git logrotate nginx openssh-server postgresql s6 sudo
			supervisor python3 libpam-modules`),
		shell: true,
		programs: slices.Concat(postgresPrograms, strings.Fields(`/bin/setfacl /usr/bin/at /usr/sbin/atd
			/usr/sbin/cron /sbin/start-stop-daemon /usr/bin/git /usr/bin/git-receive-pack /usr/bin/git-upload-pack
			/usr/sbin/logrotate /usr/sbin/nginx /usr/sbin/sshd /usr/bin/ssh /usr/bin/sftp /usr/bin/ssh-keygen
			/usr/bin/s6-svscan /usr/bin/s6-supervise /usr/bin/sudo /usr/libexec/sudo/sudoers.so /usr/bin/python3
			/lib/*/security/pam_permit.so`)),
		keep: slices.Concat(postgresFiles, strings.Fields(`/usr/bin/supervisord /usr/lib/python3.*
			/usr/lib/python3/dist-packages /usr/share/zoneinfo/UTC`)),
		setuid: []string{"/usr/bin/sudo", "/usr/bin/at"},
		add:    map[string]string{"/run/": ""},
	})
}
