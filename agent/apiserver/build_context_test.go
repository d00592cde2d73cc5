package apiserver

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/client"
	"golang.org/x/net/http/httpproxy"

	"github.com/meshswarm/meshswarm/agent/manager/access/keyfile/keyfiletest"
	"github.com/meshswarm/meshswarm/internal/proxyenv"
)

func contextOf(t *testing.T, files ...string) io.Reader {
	var packed bytes.Buffer
	w := tar.NewWriter(&packed)
	for _, file := range files {
		name, content, _ := strings.Cut(file, "=")
		err := w.WriteHeader(&tar.Header{Name: name, Size: int64(len(content))})
		if _, writeErr := io.WriteString(w, content); errors.Join(err, writeErr) != nil {
			t.Fatal(err, writeErr)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return &packed
}

func TestBuildContextIsFiltered(t *testing.T) {
	docker := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var names []string
		archive := tar.NewReader(r.Body)
		for h, err := archive.Next(); err == nil; h, err = archive.Next() {
			names = append(names, h.Name)
		}
		fmt.Fprintf(w, `{"stream":"got %v"}`+"\n", names)
	}))
	defer docker.Close()

	c, err := client.NewClientWithOpts(client.WithHost("tcp://" + docker.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	e := newEngine(c, slog.New(slog.DiscardHandler))
	defer e.close()

	const declares = "Dockerfile=FROM a\nARG A=1 \\\n  https_proxy\n"
	store := "notes=" + keyfiletest.Store
	for _, c := range []struct {
		about, query, proxy string
		files               []string
		want                string
	}{
		{"a key", "", "", []string{store, "a=1"}, `{"stream":"Note: notes is the file of an off-site store`},
		{"a key, quietly", "q=1", "", []string{store, "a=1"}, `{"stream":"got [a]"}`},
		{"an embedded key", "", "", []string{".env=T=" + keyfiletest.JoinToken}, ".env contains a join token"},
		{"a declared proxy", "", "u:pw@p.test", []string{declares}, "line 2 of the Dockerfile has ARG https_proxy"},
		{"one without a password", "", "p.test", []string{declares}, `{"stream":"got [Dockerfile]"}`},
		{"one before the stages", "", "u:pw@p.test", []string{"Dockerfile=ARG http_proxy\nFROM a"}, `{"stream":"got`},
	} {
		r := httptest.NewRequest(http.MethodPost, "/build?"+c.query, contextOf(t, c.files...))
		_, withLogin := addProxyArgs(r, proxyenv.NewBuildProxy(&httpproxy.Config{HTTPSProxy: c.proxy}))
		check := func(dockerfile []byte) error { return refuseDeclared(dockerfile, withLogin) }

		w := httptest.NewRecorder()
		err := e.proxyBuild(t.Context(), w, r, nil, check)
		got := w.Body.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) || strings.Contains(got, "got [notes") {
			t.Errorf("%s: got %q, want %q", c.about, got, c.want)
		}
	}
}
