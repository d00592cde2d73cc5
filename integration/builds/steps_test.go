package builds

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// ran returns the names of the steps that have printed "ran NAME".
func ran(output string) (names string) {
	for line := range strings.Lines(output) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "ran "); ok {
			names += name
		}
	}
	return names
}

func (n node) testCache(t *testing.T) {
	skiptest.Long(t)
	dir := project(t, "COPY lock /", "RUN echo ran a", "ARG VERSION", "COPY src /src",
		"RUN --mount=source=bound,target=/bound --mount=type=secret,id=key echo ran b; "+
			"head -c 16 /dev/urandom >/random")
	shell(t, dir, "mkdir src; echo 1 | tee lock src/main bound unused key; echo '**/*.log' >.dockerignore")
	tag, last := n.newTag(t), ""
	for _, c := range []struct {
		name, change, flags, ran string
		same                     bool
	}{
		{name: "first", ran: "ab"},
		{name: "unchanged", same: true},
		{name: "times", change: "touch -d @1000000 lock src/main src bound", same: true},
		{name: "ignored and unused files", change: "echo 2 | tee src/debug.log unused", same: true},
		{name: "comment", change: "sed -i '1a # a comment' Dockerfile", same: true},
		{name: "secret", change: "echo 2 >key", same: true},
		{name: "proxy and unused argument", flags: "--build-arg no_proxy=lan --build-arg OTHER=1", same: true},
		{name: "content of the same size and time", change: "echo 2 >src/main; touch -d @1000000 src/main", ran: "b"},
		{name: "mode", change: "chmod +x src/main", ran: "b"},
		{name: "name", change: "mv src/main src/other", ran: "b"},
		{name: "mounted file", change: "echo 2 >bound", ran: "b"},
		{name: "argument", flags: "--build-arg VERSION=2", ran: "b"},
		{name: "argument as before"},
		{name: "configuration", change: "echo 'CMD [\"new\"]' >>Dockerfile"},
		{name: "earlier file", change: "echo 2 >lock", ran: "ab"},
		{name: "no cache", flags: "--no-cache", ran: "ab"},
		{name: "after no cache", same: true},
	} {
		shell(t, dir, c.change)
		out := n.build(t, dir, tag, strings.Fields("--secret id=key,src=key "+c.flags)...)
		id := n.id(t, tag)
		if ran(out) != c.ran || (id == last) != c.same {
			t.Errorf("%s: ran %q, want %q; the same image: %t, want %t\n%s",
				c.name, ran(out), c.ran, id == last, c.same, out)
		}
		last = id
	}
}

// testRefusals: what cannot work is refused with its name and line, although a step that works comes first.
func (n node) testRefusals(t *testing.T) {
	for line, name := range map[string]string{
		"RUN --mount=type=ssh,required true":       "ssh",
		"RUN --security=insecure true":             "security",
		"RUN --network=host true":                  "host",
		"RUN --mount=type=secret,id=k,required ls": "secret",
		"ADD git@git.invalid:a/b.git /src":         "git",
		"COPY --colour=red a b":                    "colour",
		"INSTALL vim":                              "INSTALL",
		"FROM --platform=linux/s390x scratch":      "s390x",
	} {
		rest := "COPY --from=0 /etc/group /"
		if !strings.HasPrefix(line, "FROM") {
			rest = ""
		}
		out := n.fails(t, n.begin(t, project(t, "RUN echo ran early", "", line, rest)), "Dockerfile:4:", name)
		if strings.Contains(out, "early") {
			t.Errorf("%s is refused only after the first step:\n%s", line, out)
		}
	}
	dir := t.TempDir()
	put(t, dir, "Dockerfile", "# syntax=other.invalid/frontend\nFROM scratch\n")
	n.fails(t, n.begin(t, dir), "Dockerfile:1:", "other.invalid/frontend")
	put(t, dir, "Dockerfile", "# syntax=docker/dockerfile:1\nFROM "+images.Shell+"\nCOPY link /\n")
	outside := t.TempDir()
	put(t, outside, "file", "not of the context")
	check(t, os.Symlink(filepath.Join(outside, "file"), filepath.Join(dir, "link")))
	n.fails(t, n.begin(t, dir), "Dockerfile:3:", "link")
}

func (n node) testFailure(t *testing.T) {
	dir := project(t, "RUN echo ran good", `RUN seq 1000 && \`, "  echo reason $((6*7)) >&2 && exit 3",
		"RUN echo ran late")
	if out := n.fails(t, n.begin(t, dir), "Dockerfile:3:", "exit code 3", "reason 42"); ran(out) != "good" {
		t.Errorf("other steps than the first ran:\n%s", out)
	}
	before := n.traces(t)
	// Without progress, the error itself has the last lines.
	out := n.fails(t, n.begin(t, dir, "--quiet"), "Dockerfile:3:", "999\n", "reason 42")
	if strings.Contains(out, "500") {
		t.Errorf("the error has more than the last lines:\n%s", out)
	}
	if out := n.fails(t, n.begin(t, dir)); ran(out) != "" {
		t.Errorf("the step before the failure ran again:\n%s", out)
	}
	n.fails(t, n.begin(t, project(t, `RUN ["missing"]`)), "Dockerfile:2:", "missing")
	n.leavesNothing(t, before)
}

func (n node) testSecret(t *testing.T) {
	secret, outside := []byte(rand.Text()), t.TempDir()
	put(t, outside, "key", string(secret))
	flag := "--secret=id=key,src=" + filepath.Join(outside, "key")
	absent := func(where string, content []byte) {
		t.Helper()
		if bytes.Contains(content, secret) {
			t.Errorf("the secret is in %s", where)
		}
	}
	search := func() {
		t.Helper()
		_ = filepath.WalkDir(n.data(), func(path string, d fs.DirEntry, err error) error { // it has the log, too
			if err == nil && d.Type().IsRegular() {
				content, _ := os.ReadFile(path) // it may be gone
				absent(path, content)
			}
			return nil
		})
		for _, p := range n.processes(t) {
			args, _ := p.CmdLine()
			absent("a command line", fmt.Append(nil, args))
		}
	}
	const mounts = "RUN --mount=type=secret,id=key --mount=type=secret,id=key,env=KEY --mount=type=cache,target=/c "
	r := n.begin(t, project(t, mounts+`test "$KEY" = "$(cat /run/secrets/key)" && echo "key $KEY" && `+
		"echo ${#KEY} >/size && "+n.hold()), flag)
	release := n.holding(t, r)
	search()
	close(release)
	absent("the progress", []byte(r.succeeds(t)))
	absent("the error", []byte(n.fails(t, n.begin(t, project(t, mounts+"cat /run/secrets/key; false"), flag))))
	saved := n.save(t, r.tag)
	want := fmt.Sprintf(`0644 0:0 "%d\n"`, len(secret))
	if got := saved.facts(t)["/size"]; got != want {
		t.Errorf("the step has written %s, not %s", got, want)
	}
	absent("the configuration or history", saved.config)
	absent("a layer", bytes.Join(saved.layers, nil))
	search()
}
