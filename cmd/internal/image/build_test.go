package image

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/system"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/compose"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

var builtin = system.Info{ID: builtinID, Name: "node1", Architecture: "x86_64"}

// directory makes files from "NAME=CONTENT", and links from "NAME>TARGET".
func directory(t *testing.T, files ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, f := range files {
		f, target, isLink := strings.Cut(f, ">")
		name, content, _ := strings.Cut(f, "=")
		path := filepath.Join(dir, name)
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if isLink {
			err = errors.Join(err, os.Symlink(target, path))
		} else {
			err = errors.Join(err, os.WriteFile(path, []byte(content), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// sent lists the archive of a build: names, with the part and content of extras, and the targets of links.
func sent(t *testing.T, c *buildContext) (list []string) {
	t.Helper()
	var archive bytes.Buffer
	if err := c.write(&archive, nil); err != nil {
		t.Fatal(err)
	}
	for r := tar.NewReader(&archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return list
		} else if err != nil || h.Uid != 0 || h.Gid != 0 || h.Uname != "" {
			t.Fatalf("%+v, %v", h, err)
		}
		content, _ := io.ReadAll(r)
		if part := h.PAXRecords[partRecord]; part != "" {
			h.Name = fmt.Sprintf("%s %s=%s", part, h.Name, content)
		}
		list = append(list, strings.TrimSuffix(h.Name+">"+h.Linkname, ">"))
	}
}

func TestContext(t *testing.T) {
	outside := directory(t, "Other=FROM b", "Other.dockerignore=b", "logo=png", "draft=",
		".dockerignore=draft\nO*\n.d*")
	for _, c := range []struct {
		name   string
		engine system.Info
		build  compose.Build
		files  []string
		want   string
	}{
		{"links are not followed", system.Info{}, compose.Build{}, []string{"Dockerfile=", "d/a=", "up>" + outside},
			"Dockerfile, d/, d/a, up>" + outside},
		{"BOM, CRLF and exceptions", builtin, compose.Build{}, []string{
			"Dockerfile=FROM a", ".dockerignore=\ufeff.*\r\n# a\r\nDockerfile\r\n/d\r\n!d/e/keep\r\n**/*.log\r\n",
			"a=", "a.log=", "d/a=", "d/b/c=", "d/e/keep=", "d/e/other=", "f/x.log=",
		}, "dockerfile Dockerfile=FROM a, a, d/, d/e/, d/e/keep, f/"},
		{"exceptions with wildcards", builtin, compose.Build{},
			[]string{"dockerfile=FROM a", ".dockerignore=*\n!**/*.go", "d/e/a.go=", "d/e/b=", "f/c="},
			"dockerfile dockerfile=FROM a, d/, d/e/, d/e/a.go"},
		{"Docker gets an ignored Dockerfile", system.Info{}, compose.Build{},
			[]string{"Dockerfile=", ".dockerignore=*"}, foreignDockerfile},
		{"a Dockerfile outside has its own ignore file", system.Info{},
			compose.Build{Dockerfile: filepath.Join(outside, "Other")}, []string{".dockerignore=a", "a=", "b="},
			".dockerignore, a, " + foreignDockerfile},
		{"Docker gets no secrets in the archive", system.Info{},
			compose.Build{Secrets: map[string][]byte{"key": []byte("sesame")}}, []string{"Dockerfile="}, "Dockerfile"},
		{"parts", builtin, compose.Build{
			Inline: "FROM c", Secrets: map[string][]byte{"key": []byte("sesame")},
			Contexts: map[string]string{"art": outside, "base": "docker-image://alpine"},
		}, []string{"a="}, "dockerfile Dockerfile=FROM c, secret key=sesame, a, context:art ./=, " +
			"context:art logo=png, image:base ref=alpine"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.build.Context = filepath.Join(directory(t, "link>"+directory(t, c.files...)), "link")
			b, err := NewBuild(&c.build, c.engine)
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(strings.Split(c.want, ", "), sent(t, b.context)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestHardLinks(t *testing.T) {
	dir := directory(t, "Dockerfile=", ".dockerignore=.*\na", "a=text")
	for _, name := range []string{"b", "c", "d"} {
		if err := os.Link(filepath.Join(dir, "a"), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	c, err := newBuildContext(&compose.Build{Context: dir}, false)
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(sent(t, c), " "); got != "Dockerfile b c>b d>b" || c.size != 4 {
		t.Errorf("%s, with %d bytes", got, c.size)
	}
}

func TestModesAndLineEndings(t *testing.T) {
	dir := directory(t, "Dockerfile=FROM a\r\n", "dos.sh=#!/bin/sh\r\nls\r\n", "unix.sh=#!/bin/sh\necho \r\n")
	if err := os.Chmod(filepath.Join(dir, "dos.sh"), 0o666|os.ModeSetuid); err != nil {
		t.Fatal(err)
	}
	c, err := newBuildContext(&compose.Build{Context: dir}, false)
	if err != nil {
		t.Fatal(err)
	}
	linux, windows := c.entries[1].header("linux").Mode, c.entries[1].header("windows").Mode
	if linux != 0o4666 || windows != 0o755 {
		t.Errorf("modes %o and %o", linux, windows)
	}
	sent(t, c)
	if !slices.Equal(c.crlf, []string{"dos.sh"}) {
		t.Errorf("scripts with CRLF: %v", c.crlf)
	}
	for _, content := range []string{"short", strings.Repeat("long", 100)} {
		if err := os.WriteFile(filepath.Join(dir, "unix.sh"), []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
		if err := c.write(io.Discard, nil); err == nil || !strings.HasPrefix(err.Error(), "send unix.sh: it changed") {
			t.Errorf("a file of now %d bytes: %v", len(content), err)
		}
	}
}

func TestNoteOnLineEndings(t *testing.T) {
	step, typo := errors.New("Dockerfile:2: RUN ./a: exit code 127"), errors.New("Dockerfile:2: unknown instruction")
	for _, c := range []struct {
		dockerfile, script string
		failure            error
		want               string
	}{
		{"FROM a\n", "#!/bin/sh\r\n", nil, "a.sh\n"},
		{"FROM a\n", "#!/bin/sh\r\n", step, "a.sh\n"},
		{"FROM a\n", "#!/bin/sh\r\n", typo, ""},
		{"RUN <<EOF\r\nset -e\r\nEOF\r\n", "", step, "the heredocs of the Dockerfile\n"},
		{"COPY <<-'END' /a\r\n\tb\r\n\tEND", "", nil, "the heredocs of the Dockerfile\n"},
		{"RUN <<EOF\nset -e\nEOF", "", nil, ""},
		{"RUN echo $((1 << 2)) $((1 <<2))\r\n\r\nUSER a\r\n", "", nil, ""},
	} {
		b, err := NewBuild(&compose.Build{Context: directory(t, "a.sh="+c.script), Inline: c.dockerfile}, builtin)
		if err != nil {
			t.Fatal(err)
		}
		var note strings.Builder
		sent(t, b.context)
		b.context.noteLineEndings(&note, c.failure)
		if _, got, _ := strings.Cut(note.String(), "with LF: "); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestUnreadable(t *testing.T) {
	for cause, remedy := range map[error]bool{os.ErrPermission: true, os.ErrNotExist: false} {
		err := unreadable(&os.PathError{Op: "open", Path: "pgdata", Err: cause})
		if !errors.Is(err, cause) || strings.Contains(err.Error(), ".dockerignore") != remedy {
			t.Errorf("%v: %v", cause, err)
		}
	}
}

func TestRefusals(t *testing.T) {
	large := directory(t, "Dockerfile=FROM a", "data/dump=")
	if err := os.Truncate(filepath.Join(large, "data/dump"), 3<<30); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		engine system.Info
		build  compose.Build
		want   string
	}{
		{builtin, compose.Build{Context: large}, "The largest parts: data (3GiB), Dockerfile (12B)"},
		{system.Info{}, compose.Build{Context: large, Platform: "linux/arm64", Network: "host"}, ""},
		{builtin, compose.Build{Platform: "linux/arm64"}, "node1 is linux/amd64, and cannot build for linux/arm64"},
		{builtin, compose.Build{Platform: "amd64", Inline: "FROM a", Network: "none"}, ""},
		{builtin, compose.Build{Network: "host"}, "build.network: host"},
		{builtin, compose.Build{Context: "https://example.com/a.tar.gz"}, "is not a Git repository"},
		{system.Info{}, compose.Build{Context: "https://example.com/a.tar.gz"}, ""},
		{builtin, compose.Build{Contexts: map[string]string{"a": "oci-layout://a"}}, "is not a Git repository"},
		{builtin, compose.Build{Inline: "a", Contexts: map[string]string{"a": large + "/Dockerfile"}}, "context a: "},
		{system.Info{}, compose.Build{Contexts: map[string]string{"a": large}}, "needs a node with the built-in"},
		{system.Info{}, compose.Build{Memory: 1 << 30}, "--memory needs"},
		{builtin, compose.Build{Missing: []string{"build.ssh"}}, "not supported: build.ssh"},
		{builtin, compose.Build{Problems: []string{"secret a: unset"}}, "secret a: unset"},
		{builtin, compose.Build{Tags: []string{"Shop"}}, `"Shop" is not a valid image name`},
		{builtin, compose.Build{Context: large + "/none"}, "is not a directory"},
		{builtin, compose.Build{Context: large + "/data"}, "/data has no Dockerfile: name one with --file"},
		{builtin, compose.Build{Context: large + "/data", Dockerfile: "other"}, "read the Dockerfile"},
		{builtin, compose.Build{Context: directory(t, "Dockerfile=", ".dockerignore=\xff\xfea\x00")}, "is in UTF-16"},
		{builtin, compose.Build{Context: directory(t, "Dockerfile=\xff\xfeF\x00")}, "Dockerfile: it is in UTF-16"},
		{builtin, compose.Build{Context: directory(t, "Dockerfile=", ".dockerignore=[")}, ".dockerignore: "},
	} {
		_, err := NewBuild(&c.build, c.engine)
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%+v: %v, want %q", c.build, err, c.want)
		}
	}
	c, _ := newBuildContext(&compose.Build{Context: large}, false)
	if err := c.checkSize(4<<30, 2); err == nil || !strings.Contains(err.Error(), "parts: data (2 files)") {
		t.Errorf("too many files: %v", err)
	}
}

func TestSecretFlag(t *testing.T) {
	t.Chdir(directory(t, "key=file", "TOKEN=file", "large="+strings.Repeat("a", maxBuildSecret+1)))
	t.Setenv("TOKEN", "variable")
	for flag, want := range map[string]string{
		"id=a,src=key": "a=file", "id=a,source=key": "a=file", "id=key": "key=file",
		"id=TOKEN,type=file": "TOKEN=file",
		"id=a,env=TOKEN":     "a=variable", "id=TOKEN": "TOKEN=variable", "type=env,id=a,src=TOKEN": "a=variable",
		"id=a,env=UNSET": "a: variable UNSET is not set", "id=large": "large has more than 500 KiB",
		"id=a,value=sesame": "write id=ID", "src=key": "write id=ID", "id=a,type=ssh": "write id=ID",
	} {
		secrets, got := map[string][]byte{}, ""
		if err := readSecret(flag, secrets); err != nil {
			got, secrets = err.Error(), nil
		}
		for id, value := range secrets {
			got = id + "=" + string(value)
		}
		if !strings.HasPrefix(got, want) || strings.Contains(got, "sesame") {
			t.Errorf("%s: %s, want %s", flag, got, want)
		}
	}
}

func TestFindDockerfile(t *testing.T) {
	here, _ := filepath.Abs("Other")
	for _, c := range []struct{ context, file, stdin, want string }{
		{"sub", "Other", "", "sub|" + here + "||<nil>"},
		{"sub", "-", "FROM a", "sub||FROM a|<nil>"},
		{"-", "", "FROM a", "||FROM a|<nil>"},
		{"-", "-", "FROM a", "remove --file"},
		{"-", "", "\x1f\x8b\x00", "unpack it"},
		{".", "-", "", "there is no Dockerfile"},
	} {
		b := compose.Build{Context: c.context, Dockerfile: c.file}
		err := findDockerfile(&command.Program{In: strings.NewReader(c.stdin)}, &b)
		if got := fmt.Sprint(b.Context, "|", b.Dockerfile, "|", b.Inline, "|", err); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
