package engine

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/filters"
)

// served is an engine that answers requests, and starts nothing.
type served struct {
	*Engine
	t *testing.T
}

func serve(t *testing.T) served {
	t.Helper()
	e, err := New(Config{Dir: t.TempDir(), Version: "test", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.images.Close() })
	return served{e, t}
}

// ask sends a request, "METHOD PATH", with filters like "label=a".
func (s served) ask(request, body string, filter ...string) (int, string) {
	return s.askIn("1.47", request, body, filter...)
}

// askIn is ask in a version of the API.
func (s served) askIn(version, request, body string, filter ...string) (int, string) {
	method, path, _ := strings.Cut(request, " ")
	f := filters.NewArgs()
	for _, one := range filter {
		key, value, _ := strings.Cut(one, "=")
		f.Add(key, value)
	}
	if text, _ := filters.ToJSON(f); text != "" {
		path += map[bool]string{true: "&", false: "?"}[strings.Contains(path, "?")] + "filters=" + url.QueryEscape(text)
	}
	req, w := httptest.NewRequest(method, "/v"+version+path, strings.NewReader(body)), httptest.NewRecorder()
	req.Header.Set("Content-Type", "application/json")
	s.handler().ServeHTTP(w, req)
	out, _ := io.ReadAll(w.Body)
	return w.Code, string(out)
}

func (s served) must(request, body string, filter ...string) string {
	s.t.Helper()
	code, out := s.ask(request, body, filter...)
	if code >= 300 || strings.Contains(out, "errorDetail") {
		s.t.Fatalf("%s %s: %d %s", request, filter, code, out)
	}
	return out
}

// image imports an image with a label of its own name.
func (s served) image(name string) {
	s.t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	_, _ = w.WriteHeader(&tar.Header{Name: name, Mode: 0o755}), w.Close()
	s.must("POST /images/create?fromSrc=-&changes=CMD+x&repo="+name+"&changes=LABEL+"+name+"=yes", b.String())
}

// TestPruneFilters: what a filter keeps stays, and nothing is removed with a filter that is not understood.
func TestPruneFilters(t *testing.T) {
	s := serve(t)
	for _, name := range []string{"precious", "scratch"} {
		labels := `"Labels": {"` + name + `": "yes"}`
		s.image(name)
		s.must("POST /volumes/create", `{"Name": "`+name+`", `+labels+`}`)
		s.must("POST /containers/create?name="+name, `{"Image": "`+name+`", "HostConfig": {"NetworkMode": "none"}}`)
	}
	for _, kind := range []struct{ prune, list, all string }{
		{"/containers/prune", "/containers/json?all=1", "until=2100-01-01"},
		{"/images/prune", "/images/json", "dangling=false"},
		{"/volumes/prune", "/volumes", "all=true"},
	} {
		left := func(after string, precious, scratch bool) {
			t.Helper()
			list := s.must("GET "+kind.list, "")
			if strings.Contains(list, `"precious":`) != precious || strings.Contains(list, `"scratch":`) != scratch {
				t.Errorf("%s with %s leaves %s", kind.prune, after, list)
			}
		}
		for wrong := range strings.FieldsSeq("lable=scratch until=soon dangling=perhaps all=perhaps name=scratch") {
			all := kind.all
			if strings.Split(all, "=")[0] == strings.Split(wrong, "=")[0] {
				all = wrong
			}
			if code, out := s.ask("POST "+kind.prune, "", all, wrong); code != 400 {
				t.Errorf("%s with %s: %d %s", kind.prune, wrong, code, out)
			}
			left(wrong, true, true)
		}
		s.ask("POST "+kind.prune, "", strings.Replace(kind.all, "2100-01-01", "24h", 1), "until=24h")
		left("until", true, true)
		s.must("POST "+kind.prune, "", kind.all, "label=other")
		left("label", true, true)
		s.must("POST "+kind.prune, "", kind.all, "label!=precious")
		left("label!", true, false)
		s.must("POST "+kind.prune, "", kind.all)
		left("no label", false, false)
	}
}

func TestListFilters(t *testing.T) {
	s := serve(t)
	s.image("old")
	s.image("new")
	s.must("POST /images/new/tag?repo=alias", "")
	s.must("POST /containers/create?name=one",
		`{"Image": "new", "ExposedPorts": {"80/tcp": {}}, "HostConfig": {"NetworkMode": "none"}}`)
	const containers, images, refused = "/containers/json?all=1", "/images/json", -1
	for _, c := range []struct {
		path, filter string
		want         int
	}{
		{images, "before=new", 1}, {images, "since=old", 1}, {images, "since=new", 0}, {images, "since=x", refused},
		{images, "until=1h", 0}, {images, "until=2100-01-01", 2}, {images, "dangling=1", 0}, {images, "dangling=0", 2},
		{images, "reference=o*", 1}, {images, "lable=x", refused}, {images + "?filter=old", "label=new", 0},
		{containers, "exited=0", 0}, {containers, "exited=x", refused}, {containers, "health=fine", refused},
		{containers, "ancestor=alias", 1}, {containers, "ancestor=old", 0}, {containers, "before=x", refused},
		{containers, "is-task=true", 0}, {containers, "is-task=false", 1}, {containers, "isolation=hyperv", 0},
		{containers, "expose=80", 1}, {containers, "expose=70-90/tcp", 1}, {containers, "expose=80/udp", 0},
		{containers, "publish=80", 0}, {containers, "publish=web", refused},
		{"/networks", "driver=host", 1}, {"/networks", "dangling=1", 0}, {"/networks/", "nam=x", refused},
		{"/volumes", "nam=x", refused}, {"/plugins", "nam=x", refused}, {"/events?until=1", "nam=x", refused},
	} {
		code, out := s.ask("GET "+c.path, "", c.filter)
		var list []any
		_ = json.Unmarshal([]byte(out), &list)
		if (code >= 400) != (c.want == refused) || len(list) != max(c.want, 0) {
			t.Errorf("%s with %s: %d %s", c.path, c.filter, code, out)
		}
	}
	if out := s.must("GET "+images, "", "reference=new"); strings.Contains(out, "alias") {
		t.Errorf("a name that was not asked for: %s", out)
	}
	for filter, want := range map[string]bool{
		"image=new": true, "image=old": false, "volume=one": false, "container=one": true, "event=c": false,
	} {
		past, _, _ := strings.Cut(filter, "=")
		if matchesEvent(filters.NewArgs(filters.Arg(past, filter[len(past)+1:])), s.eventLog.last[0]) != want {
			t.Errorf("events with %s: not %t", filter, want)
		}
	}
	for _, request := range []string{
		"POST /containers/one/start?checkpoint=a", "GET /images/new/get?platform=x",
		"POST /images/create?fromImage=localhost:1/a",
	} {
		if code, out := s.ask(request, ""); code != 501 {
			t.Errorf("%s: %d %s", request, code, out)
		}
	}
}
