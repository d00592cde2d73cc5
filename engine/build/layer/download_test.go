package layer

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/opencontainers/go-digest"
)

func TestDownload(t *testing.T) {
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "/file", http.StatusFound)
		case "/missing":
			http.NotFound(w, r)
		case "/short":
			w.Header().Set("Content-Length", "100")
		default:
			w.Header().Set("Last-Modified", "Thu, 01 Jan 1970 00:00:07 GMT")
			io.WriteString(w, "data")
		}
	}))
	defer server.Close()
	var direct Route
	_, _, err := Download(t.Context(), server.URL+"/?token", "", t.TempDir(), direct)
	if err == nil || requests.Load() > 0 ||
		!strings.Contains(err.Error(), "cannot reach the node's loopback") || strings.Contains(err.Error(), "token") {
		t.Errorf("the node's loopback: %v", err)
	}

	closed := Route{CheckMachine: func(netip.AddrPort) error { return errors.New("its own machine") }}
	_, _, err = download(t.Context(), server.URL, "", t.TempDir(), closed, func(netip.AddrPort) bool { return true })
	if err == nil || requests.Load() > 0 || !strings.Contains(err.Error(), "its own machine") {
		t.Errorf("a port of the machine: got %v after %d requests, want a refusal", err, requests.Load())
	}

	right, wrong := digest.FromString("data").String(), digest.FromString("other").String()
	for _, c := range []struct {
		path, checksum string
		dials          int // that are allowed
		want           string
	}{
		{"/a/f%5B1%5D?b", right, 1, "f[1] 600 @7 =data"},
		{"/", digest.SHA512.FromString("data").String(), 1, "__unnamed__ 600 @7 =data"},
		{"/moved", "", 2, "moved 600 @7 =data"},
		{"/moved", "", 1, "cannot reach"},
		{"/file", wrong, 1, "the checksum is " + right + ", not " + wrong},
		{"/missing", "", 1, "404 Not Found"},
		{"/short", "", 1, "unexpected EOF"},
	} {
		var dials atomic.Int32
		allowed := func(netip.AddrPort) bool { return int(dials.Add(1)) <= c.dials }
		source, done, err := download(t.Context(), server.URL+c.path, c.checksum, t.TempDir(), direct, allowed)
		var got string
		if err != nil {
			got = err.Error()
		} else {
			got = written(t, Copy{Sources: []Source{source}, Dest: "/"}, nil)
			done()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.path, got, c.want)
		}
	}
}

func TestCheckURL(t *testing.T) {
	for _, c := range [][3]string{
		{"file.git", "", "path"},
		{"https://example.com/a.tar", "", "URL"},
		{"https://example.com/a.git#main", "", "Git"},
		{"git@example.com:a/b", "", "Git"},
		{"ssh://example.com/a", "", "Git"},
		{"https://example.com/%", "", "invalid"},
		{"https://example.com/a", "md5:00", "not like sha256"},
		{"file", digest.FromString("").String(), "only for a URL"},
	} {
		isURL, err := CheckURL(c[0], c[1])
		got := map[bool]string{true: "URL", false: "path"}[isURL]
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c[2]) || (err == nil) != (c[2] == "URL" || c[2] == "path") {
			t.Errorf("%s: got %q, want %q", c[0], got, c[2])
		}
	}
}
