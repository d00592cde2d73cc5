package images

import (
	"context"
	"slices"
	"strings"
)

// The base images of integration/builds. Each has the directories and variables that those of a registry have.
var baseChanges = []string{`CMD ["sh"]`, `ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin`}

// base returns a base image with a shell, its usual commands, and what d has.
func base(d debian, files ...string) debian {
	d.packages, d.shell = append(d.packages, "busybox"), true
	d.commands = strings.Fields(`[ awk basename chgrp chmod chown cp cut dd diff dirname du echo env false find grep
		gzip id kill ln ls mkdir mkfifo mktemp nc printf pwd readlink rmdir sed seq sha256sum sort stat tail tar tee
		test timeout touch tr true truncate uname wc wget which xargs`)
	if d.add == nil {
		d.add = map[string]string{}
	}
	for _, path := range append(files, "/dev/", "/home/", "/opt/", "/proc/", "/root/", "/run/", "/srv/", "/sys/",
		"/tmp/", "/usr/local/bin/", "/var/cache/", "/var/log/", "/etc/hostname", "/etc/resolv.conf") {
		d.add[path] = ""
	}
	return d
}

func makeShell(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "shell", tarPath, base(debian{
		packages: []string{"libcap2-bin", "attr"},
		programs: []string{"/sbin/setcap", "/sbin/getcap", "/usr/bin/setfattr"},
	}))
}

// makeApt makes an image with apt, dpkg and useradd. Its dpkg knows of no package yet.
func makeApt(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "apt", tarPath, base(debian{
		packages: []string{"apt", "dpkg", "passwd", "tar", "libc-bin"},
		programs: []string{
			"/usr/bin/apt-get", "/usr/lib/apt/methods/http", "/usr/lib/apt/methods/store", "/usr/lib/apt/methods/copy",
			"/usr/lib/apt/methods/gpgv", "/usr/bin/dpkg", "/usr/bin/dpkg-deb", "/usr/bin/dpkg-split",
			"/usr/bin/dpkg-query", "/usr/bin/update-alternatives", "/sbin/start-stop-daemon", "/sbin/ldconfig",
			"/bin/tar", "/usr/sbin/useradd", "/usr/sbin/groupadd", "/usr/sbin/usermod",
		},
		keep: []string{"/usr/share/dpkg/*table"},
		add: map[string]string{
			// apt downloads as its own user.
			"/etc/passwd":        passwd + "_apt:x:42:65534::/nonexistent:/sbin/nologin\n",
			"/etc/skel/.profile": "umask 022\n",
		},
	}, "/etc/login.defs", "/etc/alternatives/", "/etc/apt/apt.conf.d/", "/etc/apt/preferences.d/",
		"/etc/apt/sources.list.d/", "/var/cache/apt/", "/var/lib/apt/lists/", "/var/lib/dpkg/status",
		"/var/lib/dpkg/alternatives/", "/var/lib/dpkg/info/", "/var/lib/dpkg/updates/", "/var/log/apt/"))
}

// makeLanguages makes an image with Python, PHP, make and a small C compiler, without C's headers.
func makeLanguages(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "languages", tarPath, base(debian{
		packages: []string{"python3-minimal", "php-cli", "tcc", "libc6-dev", "make"},
		programs: []string{"/usr/bin/python3", "/usr/bin/php[0-9]*", "/usr/bin/tcc", "/usr/bin/make"},
		keep: []string{
			"/usr/lib/python3.*", "/usr/share/zoneinfo/Etc", "/usr/lib/*/tcc/libtcc1.a", "/usr/lib/*/crt[1in].o",
			"/usr/lib/*/libc.so", "/usr/lib/*/libc_nonshared.a", "/lib/*/ld-linux*",
		},
	}))
}

// makeDjango makes an image with Django, gunicorn, and PostgreSQL with its driver.
func makeDjango(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "django", tarPath, base(debian{
		packages: []string{"python3-django", "python3-gunicorn", "python3-psycopg2", "libjs-jquery", "postgresql"},
		programs: slices.Concat(postgresPrograms, []string{
			"/usr/bin/python3", "/usr/lib/python3.*/lib-dynload/*.so", "/usr/lib/python3/dist-packages/psycopg2/*.so",
		}),
		keep: slices.Concat(postgresFiles, []string{
			"/usr/lib/python3.*", "/usr/lib/python3/dist-packages", "/usr/share/zoneinfo/*.*",
		}),
	}))
}
