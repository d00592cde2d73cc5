package replication

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
	"github.com/meshswarm/meshswarm/state"
)

var postgresNames = flag.String("postgres", "debian",
	"the PostgreSQL of the WAL's tests: debian, newest (conda-forge's, which needs micromamba), or both with a comma")

// release is a PostgreSQL, with the directories of the official image of its time.
type release struct {
	name, image string
	// mount is where the volume is, and inVolume the data directory's path from there.
	mount, inVolume string
}

var releases = map[string]release{
	"debian": {"debian", images.Databases, "/var/lib/postgresql/data", ""},
	"newest": {"newest", images.NewestPostgres, "/var/lib/postgresql", "18/docker/"},
}

func chosenReleases(t testing.TB) (chosen []release) {
	for name := range strings.SplitSeq(*postgresNames, ",") {
		r, ok := releases[name]
		if !ok {
			t.Fatalf("-postgres: %q is neither debian nor newest", name)
		}
		chosen = append(chosen, r)
	}
	return chosen
}

// variable returns the variable that names the data directory.
func (r release) variable() string {
	return "PGDATA=" + strings.TrimSuffix(r.mount+"/"+r.inVolume, "/")
}

// ensureImage gives Docker the image.
func (r release) ensureImage(t testing.TB) {
	if _, err := exec.LookPath("micromamba"); err != nil && r.image == images.NewestPostgres {
		skiptest.Lacks(t, "the newest PostgreSQL comes from conda-forge: install micromamba")
	}
	builder := images.Builder{Dir: "bin/images", Source: ".", Out: t.Output()}
	if err := builder.Ensure(t.Context(), lab.Connect(t, lab.DockerHost(t)), r.image); err != nil {
		t.Fatal(err)
	}
}

// postgres is a test's view of the service that has only PostgreSQL, and of its copies.
type postgres struct {
	release
	t testing.TB
	// ledger is the path of the service's binary, and host the socket of a manager.
	ledger, host, volume string
	// dial connects to the service.
	dial func(context.Context) (net.Conn, error)
	set  func() (state.VolumeSet, error)
	// source returns the flags with which a command reads only the copy of a keeper, or of state.OffSite.
	source func(place string) []string
}

// startPostgres returns when the service with only PostgreSQL runs on the first node, under a workload of ledger.
func (s *swarm) startPostgres(r release, workload string) *postgres {
	r.ensureImage(s.t)
	s.start(r.image, "--mount", "target="+r.mount+",source="+s.data, "--env", r.variable(), "--restart-delay", "100ms",
		r.image, "/ledger", "alone", workload)
	p := &postgres{release: r, t: s.t, ledger: s.ledger, host: s.Nodes[0].Host, volume: s.data,
		dial: func(ctx context.Context) (net.Conn, error) {
			return s.Dial(ctx, 1, "tcp", fmt.Sprint("127.0.0.1:", port))
		},
		set:    func() (state.VolumeSet, error) { return s.set(1) },
		source: func(id string) []string { return []string{"--data-dir", s.Nodes[s.numbers[id]-1].Dir + "/d"} },
	}
	s.t.Logf("PostgreSQL %s", p.ask("/sql", "SHOW server_version"))
	return p
}

// errRefused is the error for a request that has reached the service, and has failed there.
var errRefused = errors.New("the service answers")

// post sends one request.
func (p *postgres) post(path, body string) (string, error) {
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return p.dial(ctx) }}}
	response, err := client.Post("http://ledger"+path, "text/plain", strings.NewReader(body))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%w: %s", errRefused, answer)
	}
	return string(answer), err
}

// ask repeats a request until it reaches the service, where it has to succeed.
func (p *postgres) ask(path, body string) (answer string) {
	p.t.Helper()
	lab.Eventually(p.t, patience, "the service answers "+path, func() (err error) {
		if answer, err = p.post(path, body); errors.Is(err, errRefused) {
			p.t.Fatalf("%s %s: %v", path, body, err)
		}
		return err
	})
	return answer
}

// check fails the test if the running database has a gap in its ledger, or any other damage.
func (p *postgres) check() {
	p.t.Helper()
	p.ask("/check", "")
}

// rows returns the ledger of the running database.
func (p *postgres) rows() rows {
	p.t.Helper()
	return p.parseRows(p.ask("/ledger", ""))
}

func (p *postgres) parseRows(text string) (r rows) {
	p.t.Helper()
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		p.t.Fatalf("the ledger %q: %v", text, err)
	}
	return r
}

// newestOf returns the arguments of `volume export` for the newest state that a place has.
func (p *postgres) newestOf(place string) []string {
	return append(p.source(place), "--snapshot", "newest", p.volume)
}

func (p *postgres) export(to io.Writer, args ...string) error {
	var complaints strings.Builder
	cmd := exec.Command(lab.Binary(p.t), append([]string{"-H", p.host, "volume", "export", "--quiet"}, args...)...)
	cmd.Stdout, cmd.Stderr = to, &complaints
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("volume export %s: %w: %s", args, err, &complaints)
	}
	return nil
}

// recover starts PostgreSQL outside the swarm, on what `volume export` writes with these arguments. It fails the test
// unless the database is whole, and returns its ledger.
func (p *postgres) recover(args ...string) rows {
	p.t.Helper()
	dir := p.t.TempDir()
	defer os.RemoveAll(dir)
	if err := unpack(dir, func(w io.Writer) error { return p.export(w, args...) }); err != nil {
		p.t.Fatal(err)
	}
	out, err := lab.Command("docker", nil, "-H", lab.DockerHost(p.t), "run", "--rm", "--network=none", "--env",
		p.variable(), "-v", p.ledger+":/ledger", "-v", dir+":"+p.mount, p.image, "/ledger", "recover")
	found := regexp.MustCompile(`(?m)^ledger (.*)$`).FindStringSubmatch(out)
	if err != nil || found == nil {
		p.t.Fatalf("%s does not recover: %v\n%s", args, err, out)
	}
	return p.parseRows(found[1])
}
