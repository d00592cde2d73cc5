package build

import (
	"archive/tar"
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/docker/docker/pkg/jsonmessage"
	"github.com/google/go-cmp/cmp"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"go.uber.org/goleak"

	"github.com/meshswarm/meshswarm/engine/imagestore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// node is a Builder with a real store behind a server. It is its own Runner, whose commands are: write NAME, fail,
// fill, hang, and secrets, which prints them.
type node struct {
	*testing.T
	*Builder
	dir, url string
	stop     func()

	mu   sync.Mutex
	runs []Run
	// mountsLimit and mountsSince are the last arguments of PruneCaches.
	mountsLimit int64
	mountsSince time.Time
}

func newNode(t *testing.T) *node {
	n := &node{T: t, dir: t.TempDir()}
	n.start()
	t.Cleanup(func() { n.stop() })
	return n
}

func (n *node) start() {
	log := slog.New(slog.NewTextHandler(n.Output(), nil))
	store, err := imagestore.Open(n.dir, log)
	if err != nil {
		n.Fatal(err)
	}
	n.Builder = New(Config{
		Images: imagestore.Steps{Store: store}, Runner: (*fakeRunner)(n), Dir: n.dir, Logger: log,
		PullOptions: func() (imagestore.PullOptions, error) { return imagestore.PullOptions{}, nil },
	})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Form = r.URL.Query()
		if err := n.Build(r.Context(), w, r); err != nil {
			_ = json.NewEncoder(w).Encode(jsonmessage.JSONMessage{Error: &jsonmessage.JSONError{Message: err.Error()}})
		}
	}))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = n.Builder.Run(ctx) })
	n.url, n.stop = server.URL, func() {
		server.Close()
		cancel()
		running.Wait()
		store.Close()
	}
}

type fakeRunner node

func (*fakeRunner) Check() error      { return nil }
func (*fakeRunner) CachesSize() int64 { return 0 }

func (f *fakeRunner) PruneCaches(limit int64, since time.Time) (int64, error) {
	f.mountsLimit, f.mountsSince = limit, since
	return 0, nil
}

func (f *fakeRunner) Run(ctx context.Context, r Run, layer io.Writer) error {
	f.mu.Lock()
	f.runs = append(f.runs, r)
	f.mu.Unlock()
	switch command, file, _ := strings.Cut(r.Args[len(r.Args)-1], " "); command {
	case "write":
		_, err := io.Copy(layer, archive(file+"="+strings.Repeat("x", 100<<10)))
		return err
	case "fill":
		return syscall.ENOSPC
	case "hang":
		fmt.Fprintln(r.Output, "hanging")
		<-ctx.Done()
		return ctx.Err()
	case "secrets":
		for _, m := range r.Mounts {
			fmt.Fprintf(r.Output, "%s is %s\n", m.Target, m.Data)
		}
		return nil
	}
	for i := range 20 {
		fmt.Fprintln(r.Output, "line", i)
	}
	return errors.New("exit code 2")
}

// ran returns the commands since the last call.
func (n *node) ran() (commands []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, r := range n.runs {
		commands = append(commands, r.Args[len(r.Args)-1])
	}
	n.runs = nil
	return commands
}

// archive has entries of the form NAME=CONTENT, or PART|NAME=CONTENT.
func archive(entries ...string) *bytes.Buffer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		name, content, _ := strings.Cut(e, "=")
		h := &tar.Header{Name: name, Mode: 0o644, Size: int64(len(content))}
		if part, name, ok := strings.Cut(name, "|"); ok {
			h.Name, h.PAXRecords = name, map[string]string{partRecord: part}
		}
		_ = w.WriteHeader(h)
		_, _ = io.WriteString(w, content)
	}
	w.Close()
	return &b
}

type result struct{ id, output, err string }

// send sends a build. The option logins becomes the header. seen gets the output as it arrives.
func (n *node) send(ctx context.Context, query string, seen func(string), entries ...string) (r result) {
	query, logins, _ := strings.Cut(query, "&logins=")
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, n.url+"?"+query, archive(entries...))
	req.Header.Set("X-Registry-Config", base64.URLEncoding.EncodeToString([]byte(logins)))
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return result{err: err.Error()}
	}
	defer resp.Body.Close()
	for messages := json.NewDecoder(resp.Body); ; {
		var m jsonmessage.JSONMessage
		var aux struct{ ID string }
		if messages.Decode(&m) != nil {
			return r
		}
		r.output += m.Stream
		seen(m.Stream)
		if m.Error != nil {
			r.err = m.Error.Message
		} else if m.Aux != nil && json.Unmarshal(*m.Aux, &aux) == nil {
			r.id = aux.ID
		}
	}
}

func (n *node) try(query string, entries ...string) result {
	return n.send(n.Context(), query, func(string) {}, entries...)
}

func (n *node) must(query string, entries ...string) result {
	n.Helper()
	r := n.try(query, entries...)
	if r.id == "" {
		n.Fatalf("%s\n%s", r.output, r.err)
	}
	return r
}

// files returns the regular files of an image, without those that every image gets.
func (n *node) files(image string) (names []string) {
	n.Helper()
	i, err := n.cfg.Images.Get(image)
	if err != nil {
		n.Fatal(err)
	}
	files, done, err := n.cfg.Images.Files(n.Context(), i.ID)
	if err != nil {
		n.Fatal(err)
	}
	defer done()
	_ = fs.WalkDir(files, ".", func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() && !strings.HasPrefix(path, "etc/") {
			names = append(names, path)
		}
		return err
	})
	return names
}

func same[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

func args(text string) string { return "&buildargs=" + url.QueryEscape(text) }

func TestNoteOnChecks(t *testing.T) {
	r := newNode(t).must("", "Dockerfile=# check=error=true\nFROM scratch\nCOPY kept /", "kept=1")
	first, _, _ := strings.Cut(r.output, "\n")
	same(t, "the first line", first, "Note: check=error=true has no effect: build checks are not run")
}

func TestResult(t *testing.T) {
	n := newNode(t)
	r := n.must("t=a&t=b:1&dockerfile=sub/file&cachefrom=[%22x%22]"+args(`{"SOURCE_DATE_EPOCH": "86400"}`),
		"sub/file=FROM scratch\nENV A=1\nCOPY . /app/\nWORKDIR /app", ".dockerignore=sub\n.docker*", "kept=1")
	same(t, "output", r.output, "Note: cache_from has no effect: only this node's cache is used\n"+
		"[stage-0 1/2] COPY . /app/\n[stage-0 2/2] WORKDIR /app\n"+
		"Successfully built "+r.id[7:19]+"\nSuccessfully tagged a:latest\nSuccessfully tagged b:1\n")
	same(t, "files", n.files("b:1"), []string{"app/kept"})
	image, _ := n.cfg.Images.Get("a")
	var history []string
	for _, h := range image.Config.History {
		history = append(history, fmt.Sprint(h.CreatedBy, " ", h.EmptyLayer, h.Created.Unix()))
	}
	same(t, "history", history,
		[]string{"ENV A=1 true 86400", "COPY . /app/ # buildkit false 86400", "WORKDIR /app true 86400"})

	r = n.must("q=1&pull=1&t=c", "dockerfile|inline=FROM base\nCOPY --from=more . /\nCOPY . /", "image:base|ref=a",
		"context:more|named=1", "main=1")
	same(t, "quiet output", r.output, r.id+"\n")
	same(t, "files", n.files("c"), []string{"app/kept", "main", "named"})
}

func TestRefusals(t *testing.T) {
	n := newNode(t)
	const file = "Dockerfile=FROM scratch\nRUN write x\n"
	for _, c := range []struct{ query, entry, want string }{
		{"squash=1", file, `the build option "squash"`},
		{"cpuquota=5", file, `the build option "cpuquota"`},
		{"remote=client-session", file, "`meshswarm build`"},
		{"remote=http://example", file, "remote contexts"},
		{"networkmode=host", file, `the network "host"`},
		{"platform=windows/amd64", file, "builds for windows/amd64"},
		{"t=UPPER/Case", file, "cannot be the name of an image"},
		{"memory=-1", file, "negative"},
		{"labels=[", file, "option labels"},
		{"q=0&logins=[", file, "X-Registry-Config"},
		{args(`{"SOURCE_DATE_EPOCH": "now"}`), file, "SOURCE_DATE_EPOCH"},
		{"dockerfile=../x", file, "read the Dockerfile"},
		{"", "secret|s=" + strings.Repeat("x", maxSecret+1), "the secret s has more than 500 KiB"},
		{"", "future|x=", `"future" as a part`},
		{"", file + "RUN --mount=type=secret,id=s,required x", "Dockerfile:3: the secret s is required"},
		{"", file + "COPY --chmod=999 a b", "Dockerfile:3: "},
		{"", file + "COPY http://example/a b", "Dockerfile:3: COPY cannot read a URL"},
		{"networkmode=none", file + "ADD http://example/a b", "Dockerfile:3: ADD cannot read a URL"},
		{"", file + "ADD git@example:a/b.git b", "Dockerfile:3: "},
		{"", file + "COPY --from=No a b", `Dockerfile:3: "No" is neither a stage nor`},
	} {
		if r := n.try(c.query, c.entry); !strings.Contains(r.err, c.want) || len(n.ran()) > 0 {
			t.Errorf("%s %.70q: got %q after %q, want %q", c.query, c.entry, r.err, r.output, c.want)
		}
	}
}

func TestFailedStep(t *testing.T) {
	n := newNode(t)
	r := n.try("t=app", "Dockerfile=FROM scratch\nRUN write x\n\nRUN fail \\\n  here")
	lines := strings.Split(r.err, "\n")
	same(t, "the error", slices.Delete(lines, 2, max(2, len(lines)-1)),
		[]string{"Dockerfile:4: RUN fail here: exit code 2", "  line 10", "  line 19"})
	same(t, "listed images", len(n.cfg.Images.List()), 0)
	n.ran()
	n.must("", "Dockerfile=FROM scratch\nRUN write x")
	same(t, "commands after a failure", len(n.ran()), 0)
}

func TestSecrets(t *testing.T) {
	n := newNode(t)
	const file = "Dockerfile=FROM scratch\nRUN --mount=type=secret,id=s --mount=type=secret,id=absent secrets"
	first := n.must("version=2", "secret|s=hunter2\n", file)
	same(t, "output", strings.Split(first.output, "\n")[1:],
		[]string{"Note: the secret absent was not passed, and is not mounted", "  /run/secrets/s is ****", ""})
	same(t, "the image with another value", n.must("", "secret|s=other", file).id, first.id)
	_ = filepath.WalkDir(n.dir, func(path string, _ fs.DirEntry, _ error) error {
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("hunter2")) {
			t.Errorf("%s has the secret", path)
		}
		return nil
	})
}

// FuzzCommandLog: no line of a secret is printed, however the writes and long lines cut it.
func FuzzCommandLog(f *testing.F) {
	f.Add(uint16(0), uint16(1))
	f.Add(uint16(maxLine), uint16(3))
	f.Add(uint16(maxLine+5), uint16(5000))
	f.Fuzz(func(t *testing.T, before, size uint16) {
		var printed strings.Builder
		l := newCommandLog(map[string][]byte{"key": []byte("KEYLINE\r\nSECONDKEYLINE\n")}, func(s string) {
			printed.WriteString(s)
		})
		text := strings.Repeat(".", int(before)) + strings.Repeat("SECONDKEYLINE.KEYLINE", 3)
		for part := range slices.Chunk([]byte(text), int(size)+1) {
			_, _ = l.Write(part)
		}
		err := l.end(errors.New("KEYLINE"))
		all := printed.String()
		if strings.ContainsAny(all+err.Error(), "KEYSC") || strings.Count(all, ".") != int(before)+3 {
			t.Errorf("printed %q, %v", strings.TrimLeft(all, " ."), err)
		}
	})
}

func TestOneAtATime(t *testing.T) {
	n := newNode(t)
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	seen, results := make(chan string, 100), make(chan result, maxBuilds)
	start := func(ctx context.Context, command, until string) {
		go func() {
			results <- n.send(ctx, "", func(s string) { seen <- s }, "Dockerfile=FROM scratch\nRUN "+command)
		}()
		for s := ""; !strings.Contains(s, until); {
			select {
			case s = <-seen:
			case r := <-results:
				t.Fatalf("a build has ended before %q: %+v", until, r)
			}
		}
	}
	start(ctx, "hang", "hanging")
	for range maxBuilds - 1 {
		start(t.Context(), "write x", "Waiting for another build")
	}
	if r := n.try("", "Dockerfile=FROM scratch"); !strings.Contains(r.err, "8 builds already") {
		t.Errorf("one build too many: %+v", r)
	}
	same(t, "commands", n.ran(), []string{"hang"})
	leave()
	built := 0
	for range maxBuilds {
		if r := <-results; r.id != "" {
			built++
		}
	}
	same(t, "builds after the first has gone", built, maxBuilds-1)
}

func TestPullLogins(t *testing.T) {
	open := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "p" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		open.ServeHTTP(w, r)
	}))
	defer server.Close()
	base := strings.TrimPrefix(server.URL, "http://") + "/base"
	push := func(author string) {
		config := fmt.Sprintf(`{"author": %q, "rootfs": {"type": "layers"}}`, author)
		id := digest.FromString(config)
		upload := "/v2/base/blobs/uploads/?digest=" + id.String()
		open.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, upload, strings.NewReader(config)))
		manifest := httptest.NewRequest(http.MethodPut, "/v2/base/manifests/latest", strings.NewReader(fmt.Sprintf(
			`{"schemaVersion": 2, "config": {"mediaType": %q, "digest": %q, "size": %d}, "layers": []}`,
			ocispec.MediaTypeImageConfig, id, len(config))))
		manifest.Header.Set("Content-Type", ocispec.MediaTypeImageManifest)
		open.ServeHTTP(httptest.NewRecorder(), manifest)
	}
	push("first")
	n, file := newNode(t), "Dockerfile=FROM "+base+"\nUSER 1"
	logins := fmt.Sprintf(`&logins={%q: {"username": "u", "password": "p"}}`, server.URL)
	const other = `q=0&logins={"other": {"username": "u", "password": "p"}}`
	if r := n.try(other, file); !strings.HasPrefix(r.err, "Dockerfile:1: ") {
		t.Errorf("with the login of another registry: %+v", r)
	}
	first := n.must("q=0"+logins, file)
	push("second")
	same(t, "the image without pull", n.must("", file).id, first.id)
	if n.must("pull=1"+logins, file).id == first.id {
		t.Error("pull has not fetched the new base image")
	}
	if _, err := n.cfg.Images.Remove(base, false); err != nil {
		t.Errorf("the base image is still in use: %v", err)
	}
}
