package loads

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"sync/atomic"
	"time"
)

// The server's paths. Each is followed by a number.
const (
	pathGive  = "/give/"  // the response has that many bytes
	pathTake  = "/take/"  // the request's body is added to the counter with that number
	pathTaken = "/taken/" // the response is the counter, and the server's clock in nanoseconds
)

// zeros is what the server sends.
var zeros [block]byte

// serveHTTP answers the requests of a connection.
func (s *Server) serveHTTP(in *bufio.Reader, out io.Writer) error {
	w := bufio.NewWriter(out)
	for {
		r, err := http.ReadRequest(in)
		if err != nil {
			return err
		}
		dir, last := path.Split(r.URL.Path)
		n, _ := strconv.ParseInt(last, 10, 64) // 0 is as good as any
		const head = "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n"
		switch dir {
		case pathGive:
			fmt.Fprintf(w, head, n)
			for ; n > 0 && err == nil; n -= block {
				_, err = w.Write(zeros[:min(n, block)])
			}
		case pathTake:
			return pump(r.Body.Read, s.counter(n))
		case pathTaken:
			text := fmt.Sprintln(s.counter(n).Load(), int64(time.Since(s.begin)))
			fmt.Fprintf(w, head+"%s", len(text), text)
		default:
			fmt.Fprint(w, "HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")
		}
		if err := w.Flush(); err != nil || r.Close {
			return err
		}
	}
}

func (s *Server) counter(id int64) *atomic.Int64 {
	c, _ := s.counters.LoadOrStore(id, new(atomic.Int64))
	return c.(*atomic.Int64)
}
