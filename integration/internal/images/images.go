package images

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/client"
)

// The names of the images that Ensure builds.
const (
	Nginx = "meshswarm-example/nginx:1"
	Redis = "meshswarm-example/redis:1"
	Web   = "meshswarm-example/web:1"
	Probe = "meshswarm-example/probe:1"
	// Counter stands in for redis where images can be made only with Go. It is made only by name.
	Counter = "meshswarm-example/counter:1"
	// Site serves WebSockets, events, uploads and gRPC.
	Site = "meshswarm-example/site:1"
	// Tools and Postgres are those of examples/voting.
	Tools    = "meshswarm-example/tools:1"
	Postgres = "meshswarm-example/postgres:1"
	// Databases has PostgreSQL with pgbench and pg_amcheck, and SQLite, for integration/replication.
	Databases = "meshswarm-example/databases:1"
	// NewestPostgres has the same programs of conda-forge's newest PostgreSQL. It is made only by name.
	NewestPostgres = "meshswarm-example/postgres-newest:1"
	// Terminal has vi, less and top, for the dashboard's terminal.
	Terminal = "meshswarm-example/terminal:1"
	// Load has clients that measure servers: iperf3, wrk, redis-benchmark and pgbench. It is made only by name.
	Load = "meshswarm-example/load:1"
	// Prometheus is that of examples/monitoring. It is made only by name.
	Prometheus = "meshswarm-example/prometheus:1"
	// RabbitMQ is made only by name. `sh /rabbitmq rabbitmqctl …` controls it.
	RabbitMQ = "meshswarm-example/rabbitmq:1"
	// Applications and Daemons have the programs of the tests in integration/runtimes. They are made only by name.
	Applications = "meshswarm-example/applications:1"
	Daemons      = "meshswarm-example/daemons:1"
	// Servers has Postfix (`sh /postfix`), Node.js and Prometheus's exporter, for integration/guards. It is made only
	// by name.
	Servers = "meshswarm-example/servers:1"
	// Mail has Postfix and Dovecot (`sh /postfix`, `sh /dovecot`), PostgreSQL and tcpdump. It is made only by name.
	Mail = "meshswarm-example/mail:1"
	// NameServers has dnsmasq, Knot and Unbound. It is made only by name.
	NameServers = "meshswarm-example/nameservers:1"
	// Wiki has MediaWiki (`sh /mediawiki`) and MariaDB (`sh /mariadb`), for a benchmark. It is made only by name.
	Wiki = "meshswarm-example/wiki:1"
	// Django has Django with gunicorn, and PostgreSQL. It is made only by name.
	Django = "meshswarm-example/django:1"
	// Shell, Apt and Languages are the base images of integration/builds. They are made only by name.
	Shell     = "meshswarm-example/shell:1"
	Apt       = "meshswarm-example/apt:1"
	Languages = "meshswarm-example/languages:1"
)

// recipeLabel has the digest of the files that an image was made from.
const recipeLabel = "meshswarm.example.digest"

// recipe describes how to make an image.
type recipe struct {
	name string
	// file is the name of its tar in the build directory. A tar that exists is reused, so new content needs a new name.
	file string
	// make writes the image's root as a tar.
	make func(ctx context.Context, b *Builder, tarPath string) error
	// changes are the Dockerfile instructions of "docker import --change".
	changes []string
	// fresh makes the image again each time, because its sources are in the repository and change.
	fresh bool
	// rare leaves the image out unless it is named.
	rare bool
}

var recipes = []recipe{
	{name: Nginx, file: "nginx.tar", make: makeNginx, changes: []string{
		`ENTRYPOINT ["/usr/sbin/nginx"]`, `EXPOSE 80`,
	}},
	{name: Redis, file: "redis.tar", make: makeRedis, changes: []string{
		`ENTRYPOINT ["/usr/bin/redis-server","--protected-mode","no","--save","","--dir","/data"]`, `EXPOSE 6379`,
		`WORKDIR /data`,
		`HEALTHCHECK --interval=1s --timeout=30s --retries=5 CMD ["/usr/bin/redis-cli","ping"]`,
	}},
	{name: Tools, file: "tools.tar", make: makeTools, changes: []string{`CMD ["sh"]`}},
	{name: Postgres, file: "postgres-2.tar", make: makePostgres, changes: []string{`CMD ["postgres"]`, `EXPOSE 5432`}},
	{name: Databases, file: "databases-2.tar", make: makeDatabases, changes: []string{`CMD ["sh"]`}},
	{name: NewestPostgres, file: "postgres-newest.tar", make: makeNewestPostgres, rare: true, changes: baseChanges},
	{name: Terminal, file: "terminal.tar", make: makeTerminal, changes: []string{`CMD ["sh"]`, `ENV LANG=C.UTF-8`}},
	{name: Load, file: "load.tar", make: makeLoad, rare: true, changes: []string{`CMD ["iperf3","--server"]`}},
	{name: Prometheus, file: "prometheus.tar", make: makePrometheus, rare: true, changes: []string{
		`ENTRYPOINT ["/usr/bin/prometheus"]`, `EXPOSE 9090`,
	}},
	{name: RabbitMQ, file: "rabbitmq.tar", make: makeRabbitMQ, rare: true, changes: []string{
		`CMD ["sh","/rabbitmq","rabbitmq-server"]`, `VOLUME /var/lib/rabbitmq`,
	}},
	{name: Applications, file: "applications.tar", make: makeApplications, rare: true, changes: []string{`CMD ["sh"]`}},
	{name: Daemons, file: "daemons.tar", make: makeDaemons, rare: true, changes: []string{`CMD ["sh"]`}},
	{name: Servers, file: "servers.tar", make: makeServers, rare: true, changes: baseChanges},
	{name: Mail, file: "mail.tar", make: makeMail, rare: true, changes: baseChanges},
	{name: NameServers, file: "nameservers.tar", make: makeNameServers, rare: true, changes: baseChanges},
	{name: Wiki, file: "wiki.tar", make: makeWiki, rare: true, changes: baseChanges},
	{name: Django, file: "django.tar", make: makeDjango, rare: true, changes: baseChanges},
	{name: Shell, file: "shell.tar", make: makeShell, rare: true, changes: baseChanges},
	{name: Apt, file: "apt.tar", make: makeApt, rare: true, changes: baseChanges},
	{name: Languages, file: "languages.tar", make: makeLanguages, rare: true, changes: baseChanges},
	{name: Probe, file: "probe.tar", make: makeProbe, fresh: true, changes: []string{`CMD ["/probe","serve"]`}},
	{name: Site, file: "site.tar", make: makeSite, fresh: true, changes: []string{`CMD ["/site"]`}},
	{name: Counter, file: "counter.tar", make: makeCounter, fresh: true, rare: true, changes: []string{
		`ENTRYPOINT ["/counter"]`, `EXPOSE 6379`,
		`HEALTHCHECK --interval=1s --timeout=30s --retries=5 CMD ["/counter","health"]`,
	}},
	{name: Web, file: "web.tar", make: makeWeb, fresh: true, changes: []string{
		`ENTRYPOINT ["/web"]`, `EXPOSE 8080`,
		`HEALTHCHECK --interval=1s --timeout=30s --retries=5 CMD ["/web","health"]`,
	}},
}

// Builder makes images.
type Builder struct {
	// Dir is the build directory: downloads and finished tar files. Safe to delete.
	Dir string
	// Source is the repository's root.
	Source string
	// Out gets a line for each step.
	Out io.Writer
}

// Ensure loads the images with these names that the engine of c does not have; without names, those of the examples.
// Without an engine it only makes their files, for a later call. Calls with the same Dir take turns.
func (b *Builder) Ensure(ctx context.Context, c client.ImageAPIClient, names ...string) error {
	for _, name := range names {
		if !slices.ContainsFunc(recipes, func(r recipe) bool { return r.name == name }) {
			return fmt.Errorf("%s is no example image", name)
		}
	}
	if err := os.MkdirAll(b.Dir, 0o755); err != nil {
		return err
	}
	dir, err := os.Open(b.Dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", b.Dir, err)
	}
	for _, r := range recipes {
		wanted := slices.Contains(names, r.name) || (len(names) == 0 && !r.rare)
		if !wanted {
			continue
		}
		if err := b.ensure(ctx, c, r); err != nil {
			return fmt.Errorf("make image %s: %w", r.name, err)
		}
	}
	return nil
}

// File returns the tar file of an image's root that Ensure has made earlier. It is for tests without a network.
func (b *Builder) File(name string) (string, error) {
	i := slices.IndexFunc(recipes, func(r recipe) bool { return r.name == name })
	if i < 0 {
		return "", fmt.Errorf("%s is no example image", name)
	}
	path := filepath.Join(b.Dir, recipes[i].file)
	if _, err := os.Stat(path); err != nil {
		return "", fmt.Errorf("%w: `go run ./integration/internal/images/load -make %s` makes it", err, name)
	}
	return path, nil
}

func (b *Builder) ensure(ctx context.Context, c client.ImageAPIClient, r recipe) error {
	path := filepath.Join(b.Dir, r.file)
	if _, err := os.Stat(path); err != nil || r.fresh {
		fmt.Fprintf(b.Out, "making %s\n", r.name)
		if err := r.make(ctx, b, path+".new"); err != nil {
			return err
		}
		if err := os.Rename(path+".new", path); err != nil {
			return err
		}
	}
	if c == nil {
		return nil
	}
	digest, err := fileDigest(path, r.changes...)
	if err != nil {
		return err
	}
	have, err := c.ImageInspect(ctx, r.name)
	if err == nil && have.Config != nil && have.Config.Labels[recipeLabel] == digest {
		return nil
	}
	if err != nil && !errdefs.IsNotFound(err) {
		return err
	}
	fmt.Fprintf(b.Out, "loading %s into the engine\n", r.name)
	return load(ctx, c, r, path, digest)
}

func load(ctx context.Context, c client.ImageAPIClient, r recipe, path, digest string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	changes := append([]string{fmt.Sprintf("LABEL %s=%s", recipeLabel, digest)}, r.changes...)
	answer, err := c.ImageImport(ctx, image.ImportSource{Source: f, SourceName: "-"}, r.name,
		image.ImportOptions{Changes: changes})
	if err != nil {
		return err
	}
	defer answer.Close()
	// The engine has the image when its response is complete.
	if _, err := io.Copy(io.Discard, answer); err != nil {
		return err
	}
	if _, err := c.ImageInspect(ctx, r.name); err != nil {
		return fmt.Errorf("the engine accepted the image, but does not have it: %w", err)
	}
	return nil
}

// fileDigest returns the digest of a file and of the options that it is loaded with.
func fileDigest(path string, with ...string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	for _, w := range with {
		fmt.Fprintf(h, "\n%s", w)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
