// Command site is the program of the image images.Site: a server for the protocols that sites carry, on port 8080 in
// HTTP/1.1 and h2c.
//
//	/         a page whose script talks to /socket and /events, and shows what it got
//	/who      the host name, X-Forwarded-For and -Proto
//	/self     what /who answers when the task calls the request's host
//	/socket   a WebSocket that echoes
//	/events   one server-sent event, and no end
//	/upload   the SHA-256 of the request's body
//	gRPC      the standard health service
package main

import (
	"crypto/sha256"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"

	"golang.org/x/net/websocket"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
)

// page holds its load event back with an image, which /loaded releases.
const page = `<!doctype html><img src="/held"><p id="got"></p><script>
const socket = new WebSocket('wss://' + location.host + '/socket'), events = new EventSource('/events');
socket.onopen = () => socket.send('echo');
Promise.all([socket, events].map((from) => new Promise((done) => { from.onmessage = (m) => done(m.data); })))
  .then((all) => {
    got.textContent = ['got', performance.getEntriesByType('navigation')[0].nextHopProtocol, ...all].join(' ');
    events.close();
    fetch('/loaded');
  });
</script>`

func main() {
	name, err := os.Hostname()
	if err != nil {
		log.Fatal(err)
	}
	rpc := grpc.NewServer()
	mux := http.NewServeMux()
	loaded := make(chan struct{}, 1)
	grpc_health_v1.RegisterHealthServer(rpc, health.NewServer())
	mux.Handle("/grpc.health.v1.Health/", rpc)
	mux.Handle("/socket", websocket.Handler(func(c *websocket.Conn) { _, _ = io.Copy(c, c) }))
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, page) })
	mux.HandleFunc("/loaded", func(http.ResponseWriter, *http.Request) { loaded <- struct{}{} })
	mux.HandleFunc("/held", func(_ http.ResponseWriter, r *http.Request) {
		select {
		case <-loaded:
		case <-r.Context().Done():
		}
	})
	mux.HandleFunc("/who", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(w, name, r.Header.Get("X-Forwarded-For"), r.Header.Get("X-Forwarded-Proto"))
	})
	mux.HandleFunc("/self", func(w http.ResponseWriter, r *http.Request) {
		resp, err := http.Get("http://" + r.Host + "/who")
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		defer resp.Body.Close()
		_, _ = io.Copy(w, resp.Body)
	})
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, "data: event\n\n")
		if http.NewResponseController(w).Flush() == nil {
			<-r.Context().Done()
		}
	})
	mux.HandleFunc("/upload", func(w http.ResponseWriter, r *http.Request) {
		sum := sha256.New()
		if _, err := io.Copy(sum, r.Body); err == nil {
			fmt.Fprintf(w, "%x", sum.Sum(nil))
		}
	})
	mux.HandleFunc("/zeros", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "50000000")
		piece := make([]byte, 50000)
		for {
			if _, err := w.Write(piece); err != nil { // at Content-Length at the latest
				return
			}
		}
	})
	server := &http.Server{Addr: ":8080", Handler: mux, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	log.Fatal(server.ListenAndServe())
}
