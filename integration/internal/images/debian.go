package images

import (
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// debian describes an image made of Debian packages: programs with the libraries that they need, and other files.
type debian struct {
	packages []string
	// alone are packages whose dependencies are left out, because those name every web server and database.
	alone []string
	// conda are packages of conda-forge, which are installed in condaPrefix.
	conda []string
	// programs may have * in their paths, for versions. Those outside the usual directories are linked into /usr/bin.
	programs []string
	// keep are other files and directories of the packages, with * as above.
	keep []string
	// linked are directories, without the first slash, that are kept with all that their relative links lead to.
	linked []string
	// shell adds busybox, as a shell with some programs.
	shell bool
	// commands are more of busybox's programs, for those that programs does not have.
	commands []string
	// setuid are programs that get that bit.
	setuid []string
	// add are additional files by path; directories end with a slash.
	add map[string]string
}

// skipped are packages that a package needs only for its installation.
var skipped = []string{
	"adduser", "debconf", "cdebconf", "dpkg", "init-system-helpers", "iproute2", "lsb-base", "passwd", "perl",
	"perl-base",
	"procps", "sysvinit-utils", "tar", "nginx-core", "nginx-extras", "nginx-light", "logrotate",
	"postgresql-common", "postgresql-client-common", "ssl-cert", "locales", "locales-all", "ucf", "systemd",
}

// needless reports whether a package is only for the installation, or (LLVM) for an optional part that is not kept.
func needless(name string) bool {
	for _, prefix := range []string{"libllvm", "perl-modules-", "libperl5"} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return slices.Contains(skipped, name)
}

const passwd = "root:x:0:0:root:/:/sbin/nologin\n" +
	"www-data:x:33:33:www-data:/var/www:/sbin/nologin\n" +
	"postgres:x:70:70:postgres:/data:/bin/sh\n" +
	"nobody:x:65534:65534:nobody:/:/sbin/nologin\n"
const groups = "root:x:0:\nwww-data:x:33:\npostgres:x:70:\nadm:x:4:\nnogroup:x:65534:\n"

func makeNginx(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "nginx", tarPath, debian{
		packages: []string{"nginx"}, programs: []string{"/usr/sbin/nginx"}, keep: []string{"/etc/nginx/mime.types"},
		add: map[string]string{
			"/var/log/nginx/": "", "/var/lib/nginx/": "", "/run/": "", "/tmp/": "",
			"/etc/nginx/nginx.conf": nginxConf,
		},
	})
}

// nginxConf returns the host name, and forwards /web/ to a service named web, which Docker's DNS resolves.
const nginxConf = `daemon off;
user www-data;
worker_processes 1;
error_log /dev/stderr warn;
pid /run/nginx.pid;
events { worker_connections 1024; }
http {
  include /etc/nginx/mime.types;
  access_log /dev/stdout;
  resolver 127.0.0.11 valid=1s;
  server {
    listen 80;
    location / { default_type text/plain; return 200 "nginx on $hostname, you are $remote_addr\n"; }
    location /web/ { set $service "http://web:8080/"; proxy_pass $service; }
  }
}
`

func makeRedis(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "redis", tarPath, debian{
		packages: []string{"redis-server"}, programs: []string{"/usr/bin/redis-server", "/usr/bin/redis-cli"},
		add: map[string]string{"/data/": "", "/tmp/": ""},
	})
}

// makeTools makes an image for scripts: a shell with a web server, and clients for redis and PostgreSQL.
func makeTools(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "tools", tarPath, debian{
		packages: []string{"busybox", "redis-tools", "postgresql-client"}, shell: true,
		programs: []string{"/usr/bin/redis-cli", "/usr/lib/postgresql/*/bin/psql"},
		add:      map[string]string{"/tmp/": "", "/www/": ""},
	})
}

// makeTerminal makes an image of programs that use the whole screen.
func makeTerminal(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "terminal", tarPath, debian{
		packages: []string{"busybox", "vim-tiny", "less", "procps", "ncurses-base", "libc-bin"}, shell: true,
		programs: []string{"/usr/bin/vim.tiny", "/usr/bin/less", "/usr/bin/top"},
		keep:     []string{"/lib/terminfo/x/xterm-256*", "/usr/lib/locale/C.*"},
		add:      map[string]string{"/tmp/": ""},
	})
}

// makeLoad makes an image of clients that measure servers. iperf3 is also a server.
func makeLoad(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "load", tarPath, debian{
		packages: []string{"busybox", "iperf3", "wrk", "redis-tools", "postgresql"}, shell: true,
		programs: []string{
			"/usr/bin/iperf3", "/usr/bin/wrk", "/usr/bin/redis-benchmark", "/usr/lib/postgresql/*/bin/pgbench",
		},
		add: map[string]string{"/tmp/": ""},
	})
}

// makePrometheus keeps the web pages, too, and the scripts of other packages that they link to.
func makePrometheus(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "prometheus", tarPath, debian{
		packages: []string{"prometheus"}, programs: []string{"/usr/bin/prometheus"},
		linked: []string{"usr/share/prometheus/web"},
		add:    map[string]string{"/data/": "", "/tmp/": ""},
	})
}

var (
	postgresPrograms = []string{
		"/usr/lib/postgresql/*/bin/postgres", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/postgresql/*/bin/psql",
		"/usr/lib/postgresql/*/bin/pg_isready",
	}
	postgresFiles = []string{
		"/usr/lib/postgresql/*/lib/plpgsql.so", "/usr/lib/postgresql/*/lib/dict_snowball.so",
		"/usr/lib/postgresql/*/lib/*_and_*.so",
		"/usr/share/postgresql/*/*.*", "/usr/share/postgresql/*/extension/plpgsql*",
		"/usr/share/postgresql/*/timezonesets", "/usr/share/postgresql/*/tsearch_data",
		"/usr/share/zoneinfo/Etc",
	}
)

func makePostgres(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "postgres", tarPath, debian{
		packages: []string{"busybox", "postgresql"}, shell: true, keep: postgresFiles,
		programs: slices.Concat(postgresPrograms, []string{"/usr/lib/postgresql/*/bin/pg_dump"}),
		add:      map[string]string{"/data/": "", "/tmp/": ""},
	})
}

func makeDatabases(ctx context.Context, b *Builder, tarPath string) error {
	return b.makeDebian(ctx, "databases", tarPath, debian{
		packages: []string{"busybox", "postgresql", "sqlite3"}, shell: true,
		programs: slices.Concat(postgresPrograms, []string{
			"/usr/lib/postgresql/*/bin/pgbench", "/usr/lib/postgresql/*/bin/pg_amcheck", "/usr/bin/sqlite3",
		}),
		keep: slices.Concat(postgresFiles, []string{
			"/usr/lib/postgresql/*/lib/amcheck.so", "/usr/share/postgresql/*/extension/amcheck*",
		}),
		add: map[string]string{"/data/": "", "/files/": "", "/tmp/": ""},
	})
}

func (b *Builder) makeDebian(ctx context.Context, name, tarPath string, d debian) error {
	work := filepath.Join(b.Dir, name)
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	debs := filepath.Join(work, "debs")
	full := filepath.Join(work, "full")
	root := filepath.Join(work, "root")
	for _, dir := range []string{debs, full, root} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
	}
	if err := unpack(ctx, debs, full, d.packages, d.alone); err != nil {
		return err
	}
	if err := installConda(ctx, full, d.conda); err != nil {
		return err
	}
	if err := d.copy(full, root); err != nil {
		return err
	}
	for _, path := range d.setuid {
		if err := os.Chmod(filepath.Join(root, path), 0o755|fs.ModeSetuid); err != nil {
			return err
		}
	}
	add := map[string]string{"/etc/passwd": passwd, "/etc/group": groups}
	maps.Copy(add, d.add)
	for path, text := range add {
		if err := addFile(root, path, text); err != nil {
			return err
		}
	}
	if err := writeTar(root, tarPath); err != nil {
		return err
	}
	return os.RemoveAll(work)
}

// copy copies the files of the image from the unpacked packages.
func (d debian) copy(full, root string) error {
	programs := d.programs
	if d.shell {
		programs = append([]string{"/bin/busybox"}, programs...)
		for _, name := range []string{"sh", "cat", "head", "hostname", "httpd", "mv", "rm", "sleep"} {
			if err := link(root, "/bin/"+name, "busybox"); err != nil {
				return err
			}
		}
	}
	for _, pattern := range programs {
		paths, err := match(full, pattern)
		if err != nil {
			return err
		}
		for _, path := range paths {
			if err := copyProgram(full, root, path); err != nil {
				return fmt.Errorf("%s: %w", path, err)
			}
			if strings.Contains(pattern, "*") && filepath.Dir(path) != "/usr/bin" {
				if err := link(root, "/usr/bin/"+filepath.Base(path), path); err != nil {
					return err
				}
			}
		}
	}
	for _, name := range d.commands {
		if err := link(root, "/bin/"+name, "busybox"); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	for _, dir := range d.linked {
		if err := copyLinked(full, root, dir); err != nil {
			return err
		}
	}
	for _, pattern := range d.keep {
		paths, err := match(full, pattern)
		if err != nil {
			return err
		}
		for _, path := range paths {
			if err := copyTree(full, root, path); err != nil {
				return err
			}
		}
	}
	return nil
}

// match returns the paths of the image that match a pattern. A pattern without * is returned as it is.
func match(full, pattern string) ([]string, error) {
	if !strings.Contains(pattern, "*") {
		return []string{pattern}, nil
	}
	found, err := filepath.Glob(filepath.Join(full, pattern))
	if err == nil && len(found) == 0 {
		if !strings.HasPrefix(pattern, "/usr/") { // merged /usr
			return match(full, "/usr"+pattern)
		}
		err = fmt.Errorf("%s is in none of the packages", pattern)
	}
	for i := range found {
		found[i] = strings.TrimPrefix(found[i], filepath.Clean(full))
	}
	return found, err
}

func link(root, path, to string) error {
	at := filepath.Join(root, path)
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	return os.Symlink(to, at)
}

// copyTree copies a file, or a directory with its content.
func copyTree(full, root, path string) error {
	return filepath.WalkDir(filepath.Join(full, path), func(at string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		return copyFile(full, root, strings.TrimPrefix(at, filepath.Clean(full)))
	})
}

// copyLinked copies a directory, with files and directories in place of its links. It leaves out links that lead
// nowhere.
func copyLinked(full, root, dir string) error {
	from, err := os.OpenRoot(full)
	if err != nil {
		return err
	}
	defer from.Close()
	return fs.WalkDir(from.FS(), dir, func(name string, d fs.DirEntry, err error) error {
		if strings.HasSuffix(name, "/moment-timezone/data") { // 200 MB of sources that no page loads
			return fs.SkipDir
		}
		if err != nil || d.IsDir() {
			return err
		}
		switch info, err := from.Stat(name); {
		case err != nil:
			return nil
		case info.IsDir():
			return copyLinked(full, root, name)
		}
		content, err := from.ReadFile(name)
		if err != nil {
			return err
		}
		return addFile(root, "/"+name, string(content))
	})
}

// libraryDirs returns the directories of shared libraries, which Debian has for each architecture.
func libraryDirs(full string) []string {
	var found []string
	for _, pattern := range []string{
		condaPrefix + "/lib", "lib/*-linux-gnu*", "usr/lib/*-linux-gnu*", "lib64", "lib", "usr/libexec/sudo",
		"usr/lib/postfix", "usr/lib/dovecot", "usr/lib/dovecot/modules/old-stats",
	} {
		dirs, _ := filepath.Glob(filepath.Join(full, pattern))
		found = append(found, dirs...)
	}
	return found
}

// copyProgram copies a program with its loader, its libraries, and their libraries, to the same paths.
func copyProgram(full, root, path string) error {
	if _, err := os.Lstat(filepath.Join(root, path)); err == nil {
		return nil
	}
	if err := copyFile(full, root, path); err != nil {
		return err
	}
	file, err := elf.Open(filepath.Join(root, path))
	if err != nil {
		return err
	}
	defer file.Close()
	needed, err := file.ImportedLibraries()
	if err != nil {
		return err
	}
	for _, p := range file.Progs {
		if p.Type != elf.PT_INTERP {
			continue
		}
		loader := make([]byte, p.Filesz)
		if _, err := p.ReadAt(loader, 0); err != nil {
			return err
		}
		if err := copyFile(full, root, strings.TrimRight(string(loader), "\x00")); err != nil {
			return err
		}
	}
	for _, library := range needed {
		at, err := findLibrary(full, library)
		if err != nil {
			return err
		}
		if err := copyProgram(full, root, at); err != nil {
			return err
		}
	}
	return nil
}

func findLibrary(full, name string) (string, error) {
	for _, dir := range libraryDirs(full) {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return "/" + strings.TrimPrefix(strings.TrimPrefix(dir, full), "/") + "/" + name, nil
		}
	}
	return "", fmt.Errorf("library %s is in none of the packages", name)
}

// copyFile copies the file at a path to the same path. It follows links within the tree.
func copyFile(full, root, path string) error {
	from, err := resolve(full, path)
	if err != nil {
		return err
	}
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	to := filepath.Join(root, path)
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, content, info.Mode().Perm())
}

// resolve follows links as inside the image, where absolute ones start at its root. A path in /lib that does not exist
// there is looked for in /usr/lib (merged /usr).
func resolve(full, path string) (string, error) {
	for range 10 {
		at := filepath.Join(full, path)
		info, err := os.Lstat(at)
		if errors.Is(err, fs.ErrNotExist) && !strings.HasPrefix(path, "/usr/") {
			path = "/usr" + path
			continue
		}
		if err != nil {
			return "", err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			return at, nil
		}
		target, err := os.Readlink(at)
		if err != nil {
			return "", err
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = target
	}
	return "", fmt.Errorf("too many links at %s", path)
}

func addFile(root, path, text string) error {
	at := filepath.Join(root, path)
	if strings.HasSuffix(path, "/") {
		return os.MkdirAll(at, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	return os.WriteFile(at, []byte(text), 0o644)
}
