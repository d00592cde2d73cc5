package site

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

func TestMaxBody(t *testing.T) {
	t.Parallel()
	const limit = 64 << 10
	for _, options := range []string{"", ",h2c", ",timeout=1m,compress"} {
		for _, h2 := range []bool{false, true} {
			t.Run(fmt.Sprint(options, " HTTP/2 ", h2), func(t *testing.T) {
				n := newNode(t)
				n.client = n.newClient(h2)
				tooLarge := "413 413 Request Entity Too Large"
				if h2 {
					tooLarge = "413 "
				}
				n.sites("s", "a.test:80,max-body=64k"+options+" a.test/upload:80"+options)
				var declared, complete atomic.Int32
				task := n.task("s", "t", func(w http.ResponseWriter, r *http.Request) {
					if r.ContentLength > limit {
						declared.Add(1)
					}
					size, err := io.Copy(io.Discard, r.Body)
					if r.URL.Path == "/large" && (err == nil || size > limit) {
						complete.Add(1)
					}
					fmt.Fprint(w, size)
				})
				for _, c := range []struct {
					path     string
					size     int
					streamed bool
					want     string
				}{
					{"/", 0, false, "200 0"},
					{"/", limit, false, "200 65536"},
					{"/", limit, true, "200 65536"},
					{"/large", limit + 1, false, tooLarge},
					{"/large", limit + 1, true, tooLarge},
					{"/large", 8 * limit, true, tooLarge},
					{"/upload", 8 * limit, true, "200 524288"},
					{"/", 1, true, "200 1"},
				} {
					var body io.Reader = strings.NewReader(strings.Repeat("x", c.size))
					if c.streamed {
						body = struct{ io.Reader }{body} // hides the length
					}
					if got := n.do("POST", "https://a.test"+c.path, body); got != c.want {
						t.Errorf("%+v: got %q", c, got)
					}
				}
				task.CloseClientConnections()
				task.Close() // waits for the handlers
				if declared.Load() > 0 || complete.Load() > 0 {
					t.Errorf("the task saw %d large lengths, and %d large bodies", declared.Load(), complete.Load())
				}
			})
		}
	}
}

// TestMaxBodyAnswersEarly: the client need not finish, or even begin, a body that is too large.
func TestMaxBodyAnswersEarly(t *testing.T) {
	n := newNode(t)
	n.sites("s", "a.test:80,http,max-body=4")
	n.task("s", "t", says("s"))
	for _, rest := range []string{
		"Content-Length: 5\r\n\r\n",
		"Content-Length: 5\r\nExpect: 100-continue\r\n\r\n",
		"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n",
	} {
		if got := status(n.raw(1, "POST / HTTP/1.1\r\nHost: a.test\r\n"+rest)); got != 413 {
			t.Errorf("%q gets %d", rest, got)
		}
	}
}
