package scratch

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/agent/backup/verify"
	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/state/dbimage"
)

// A database has startTime to become ready, and a further second for each replayRate bytes.
const startTime, replayRate = 10 * time.Minute, 1 << 20

// A server that seems ready has proofTime to show that it uses the restored files, and a further second for each
// loadRate bytes.
const proofTime, loadRate = time.Minute, 10 << 20

// probe tells when a server is ready, and whether it uses the restored files.
type probe interface {
	// ready returns an error that wraps errNotYet while the server starts, and errUnproven if it may be ready.
	ready(ctx context.Context) error
}

var (
	errNotYet = errors.New("not ready")
	// A member of a cluster stays like this without its peers, so the backup is not to blame.
	errUnhealthy = fmt.Errorf("%w: it listens on a port, but its health check fails", errNotYet)
	// A server may say nothing and change nothing, so the backup is not to blame either.
	errUnproven = errors.New("it became ready, but nothing shows that it uses the restored files: check that it " +
		"keeps its data in this volume")
)

// run starts a container that has been created, and returns nil once its database is ready on the restored files.
func run(ctx context.Context, d verify.Database, c Container) error {
	p, err := newProbe(ctx, d, c)
	if err != nil {
		return fmt.Errorf("look at the restored files: %w", err)
	}
	if err := c.Start(ctx); err != nil {
		return err
	}
	limit := startTime + time.Duration(d.Size/replayRate)*time.Second
	proofLimit := proofTime + time.Duration(d.Size/loadRate)*time.Second
	var seemedReady time.Time
	for began := time.Now(); ; {
		st, err := c.State(ctx)
		switch {
		case err != nil:
			return err
		case st.OOMKilled:
			return errors.New("memory is short: it needed more than the node could spare")
		case !st.Running:
			return notReady(ctx, d, c, fmt.Sprintf("it ended with exit code %d before it was ready", st.ExitCode))
		}
		err = p.ready(ctx)
		if errors.Is(err, errUnproven) && seemedReady.IsZero() {
			seemedReady = time.Now()
		}
		switch {
		case errors.Is(err, errUnproven):
			if time.Since(seemedReady) > proofLimit {
				return err
			}
		case !errors.Is(err, errNotYet):
			return err
		case time.Since(began) > limit && errors.Is(err, errUnhealthy):
			return fmt.Errorf("after %s it was %v, perhaps for lack of a network", limit, err)
		case time.Since(began) > limit:
			return notReady(ctx, d, c, fmt.Sprintf("after %s it was %v", limit, err))
		}
		if err := ctxtime.Sleep(ctx, max(pollEvery, min(time.Since(began)/10, retryEvery))); err != nil {
			return err
		}
	}
}

// notReady returns the error for a database that has not become ready. The backup is not to blame if the database has
// lacked one of its mounts.
func notReady(ctx context.Context, d verify.Database, c Container, what string) error {
	lines := strings.Split(strings.TrimSpace(c.Output(ctx)), "\n")
	if last := strings.Join(lines[max(0, len(lines)-5):], " | "); last != "" {
		what += ": " + strings.ToValidUTF8(last[max(0, len(last)-800):], "")
	}
	if len(d.Omitted) > 0 {
		return fmt.Errorf("without its mounts at %s, which are not in this snapshot, %s",
			strings.Join(d.Omitted, ", "), what)
	}
	return failure(what)
}

func newProbe(ctx context.Context, d verify.Database, c Container) (probe, error) {
	if d.Postgres != "" {
		return newPostgresProbe(ctx, d.Postgres, c)
	}
	p := &otherProbe{c: c, changed: map[string]time.Time{},
		loadedLine: dbimage.LoadedLine(d.Task.Spec.ContainerSpec.Image)}
	for _, path := range d.Witnesses {
		at, err := c.Changed(ctx, path)
		if err != nil {
			return nil, err
		}
		p.changed[path] = at
	}
	return p, nil
}

// postgresProbe reads postmaster.pid in the restored directory, as pg_ctl does. A health check would also pass on a
// database that the image has just initialized.
type postgresProbe struct {
	c   Container
	dir string
	// system is the database's identifier, and stale the postmaster.pid of the snapshot.
	system, stale []byte
}

func newPostgresProbe(ctx context.Context, dir string, c Container) (_ *postgresProbe, err error) {
	p := &postgresProbe{c: c, dir: dir}
	p.system, err = p.readSystem(ctx)
	p.stale, _ = c.Read(ctx, dir+"/postmaster.pid") // the snapshot of a stopped server has none
	return p, err
}

func (p *postgresProbe) readSystem(ctx context.Context) ([]byte, error) {
	control, err := p.c.Read(ctx, p.dir+"/global/pg_control")
	return control[:min(len(control), 8)], err
}

func (p *postgresProbe) ready(ctx context.Context) error {
	const startLine, statusLine = 2, 7
	pid, _ := p.c.Read(ctx, p.dir+"/postmaster.pid") // the server removes it, and writes it again
	lines, stale := strings.Split(string(pid), "\n"), strings.Split(string(p.stale), "\n")
	isNew := len(lines) > statusLine && (len(stale) <= startLine || lines[startLine] != stale[startLine])
	if !isNew {
		return fmt.Errorf("%w: no server uses the restored directory %s", errNotYet, p.dir)
	}
	if !slices.Contains([]string{"ready", "standby"}, strings.TrimSpace(lines[statusLine])) {
		return errNotYet
	}
	system, err := p.readSystem(ctx)
	if err == nil && !bytes.Equal(system, p.system) {
		return failure("it has replaced the restored database in " + p.dir + " with a new one")
	}
	return err
}

// otherProbe waits for the health check of any other server, or else for a port.
type otherProbe struct {
	c          Container
	changed    map[string]time.Time // of the restored files, by path
	loadedLine string
}

// listens exits with 0 if a TCP socket listens, with 1 if none does, and otherwise fails, too. It ignores Erlang's
// ports 4369 and 25672, which RabbitMQ opens before it reads its files.
var listens = []string{"sh", "-c", `for f in /proc/net/tcp /proc/net/tcp6; do [ -r $f ] || continue
while read -r _ address _ state _; do
case "$address $state" in *:1111\ 0A|*:6448\ 0A) ;; *\ 0A) exit 0 ;; esac
done <$f; done; exit 1`}

// hasKeys exits with 0 if Redis or Valkey has loaded its files, and has keys. Without a network, these can only come
// from the files. It tries the usual variables with a password.
var hasKeys = []string{"sh", "-c", `cli=$(command -v redis-cli || command -v valkey-cli) || exit 1
for password in "$REDISCLI_AUTH" "$REDIS_PASSWORD" "$VALKEY_PASSWORD"; do
case $(REDISCLI_AUTH=$password "$cli" info 2>/dev/null) in *[!_]loading:0*:keys=*) exit 0 ;; esac; done; exit 1`}

// hasLoaded reports whether Redis or Valkey says that it serves the restored files, in its output or when it is asked.
func (p *otherProbe) hasLoaded(ctx context.Context) bool {
	output := p.c.Output(ctx)
	if strings.Contains(output, p.loadedLine) && strings.Contains(strings.ToLower(output), "ready to accept") {
		return true
	}
	return p.c.Exec(ctx, hasKeys) == nil
}

func (p *otherProbe) ready(ctx context.Context) error {
	if p.loadedLine != "" && p.hasLoaded(ctx) {
		return nil
	}

	hasCheck, err := p.c.Check(ctx)
	if err != nil && p.c.Exec(ctx, listens) == nil {
		return errUnhealthy
	} else if err != nil {
		return fmt.Errorf("%w: its health check fails with %v", errNotYet, err)
	}
	if !hasCheck && p.c.Exec(ctx, listens) != nil {
		if st, err := p.c.State(ctx); err == nil && st.Running && p.c.Exec(ctx, []string{"sh", "-c", ":"}) != nil {
			return errors.New("nothing tells when it is ready: give it a health check")
		}
		return fmt.Errorf("%w: it listens on no port", errNotYet)
	}
	// A server on the restored files changes some of them. One that has initialized another directory changes none, and
	// one that has emptied this directory leaves none.
	var changed, same int
	for path, before := range p.changed {
		if now, err := p.c.Changed(ctx, path); err == nil && now.Equal(before) {
			same++
		} else if err == nil {
			changed++
		}
	}
	if changed == 0 || same == 0 {
		return errUnproven
	}
	return nil
}
