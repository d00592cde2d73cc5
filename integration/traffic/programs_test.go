package traffic

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// python is the interpreter that has Debian's packages.
const python = "/usr/bin/python3"

// programsStack runs the machine's own gunicorn, so that it needs no image. The argument has the mounts for that.
const programsStack = `x-python: &python
  image: ` + images.Site + `
  stop_grace_period: 0s
  volumes: [%s]
  configs: [{source: files, target: /app/files.py}, {source: chat, target: /app/chat.py}]
services:
  files:
    <<: *python
    command: /usr/bin/gunicorn --chdir /app --bind :8000 files:app
    deploy: {placement: {constraints: [node.role == worker]}, update_config: {monitor: 1ms}}
    ports: ["8391:8000"]
    x-web: ["files.test:8000", "plain.files.test:8000,http"]
  chat:
    <<: *python
    command: /usr/bin/gunicorn --chdir /app --bind :8000 --threads 50 chat:app
    deploy: {replicas: 2, update_config: {monitor: 1ms}}
    x-web: ["chat.test:8000,http,sticky"]
configs:
  files: {file: files.py}
  chat: {file: chat.py}
`

// filesApp counts the bytes of a POST, and refuses a PUT without reading it. Its page posts six files at once, and has
// app.test hold its load event back meanwhile: gunicorn's only worker cannot.
const filesApp = `
PAGE = b"""<!doctype html><img src="//app.test:8343/held"><p id="got"></p><script>
const post = () => fetch('/', {method: 'POST', body: new Blob([new Uint8Array(4 << 20)])}).then((r) => r.text());
Promise.all([1, 2, 3, 4, 5, 6].map(post)).catch((e) => [e]).then((all) => {
  got.textContent = ['got', performance.getEntriesByType('navigation')[0].nextHopProtocol, ...all].join(' ');
  fetch('//app.test:8343/loaded', {mode: 'no-cors'});
});
</script>\n"""

def app(environ, start_response):
    status, body = "200 OK", PAGE
    if environ["REQUEST_METHOD"] == "PUT":
        status, body = "413 Content Too Large", b"too large"
    elif environ["REQUEST_METHOD"] == "POST":
        body = b"%d" % sum(map(len, iter(lambda: environ["wsgi.input"].read(65536), b"")))
    start_response(status, [("Content-Type", "text/html"), ("Content-Length", str(len(body)))])
    return [body]
`

// chatApp has only long polls, of which each must reach the task that has the session.
const chatApp = `
import socket, socketio

server = socketio.Server(async_mode="threading", allow_upgrades=False)
server.on("who", lambda sid: socket.gethostname())
app = socketio.WSGIApp(server)
`

// chatClient keeps no cookies. It has a session from each of 24 addresses, and prints how many tasks have answered.
// Each request goes to the next of the nodes that are its arguments.
const chatClient = `
import itertools, os, sys, requests, socketio

nodes, tasks = itertools.cycle(sys.argv[1:]), set()

class Session(requests.Session):
    def request(self, method, url, **options):
        with requests.Session() as once:
            once.trust_env, once.headers["Host"] = False, "chat.test"
            once.get_adapter(url).init_poolmanager(1, 1, source_address=(self.address, 0))
            return once.request(method, url.replace("chat.test", next(nodes)), **options)

for i in range(24):
    session = Session()
    session.address = "127.0.1.%d" % (i + 1)
    client = socketio.Client(http_session=session, reconnection=False, request_timeout=60)
    client.connect("http://chat.test", transports="polling", wait_timeout=60)
    tasks.add(client.call("who"))
print(len(tasks), "tasks", flush=True)
os._exit(0)  # the polls are still open
`

// programs: gunicorn and Socket.IO work behind sites as they do by themselves.
func (s *sites) programs(t *testing.T) {
	skiptest.Program(t, "gunicorn", "gunicorn")
	lab.Installed(t, python, "-c", "import requests, socketio")
	s.write(t, "files.py", filesApp)
	s.write(t, "chat.py", chatApp)
	file := s.write(t, "programs.yaml", fmt.Sprintf(programsStack, programMounts()))
	s.On(t, 1, "deploy", "--wait", "--resolve-image", "never", "--compose-file", file, "programs")
	defer s.On(t, 1, "service", "rm", "programs_files", "programs_chat")
	for i := 1; i <= s.Nodes; i++ {
		s.curl(t, i, "</script>\n200 2", "https://files.test:8343/")
		s.curl(t, i, "</script>\n200 1.1", "http://files.test:8391/")
	}
	t.Run("parallel uploads", func(t *testing.T) {
		want := "got h2" + strings.Repeat(fmt.Sprint(" ", 4<<20), 6)
		if out, err := chromium(t, "https://files.test:8343/"); !strings.Contains(out, want) {
			t.Errorf("%v\n%s", err, out)
		}
	})
	t.Run("refused uploads", s.refusedUploads)
	t.Run("Socket.IO", s.socketIO)
}

// programMounts returns the items of a YAML list that mount the machine's programs.
func programMounts() string {
	var mounts []string
	for _, dir := range []string{"/usr", "/lib", "/lib64"} {
		if source, err := filepath.EvalSymlinks(dir); err == nil {
			mounts = append(mounts, fmt.Sprintf(`"%s:%s:ro"`, source, dir))
		}
	}
	return strings.Join(mounts, ", ")
}

func (s *sites) refusedUploads(t *testing.T) {
	const tries = 30
	for i := 1; i <= s.Nodes; i++ {
		for _, port := range []string{"8391", lab.HTTPPort, lab.HTTPSPort} {
			var failed []error
			for range tries {
				if err := s.putTooMuch(i, port); err != nil {
					failed = append(failed, err)
				}
			}
			if len(failed) > 0 {
				t.Errorf("port %s of node%d loses %d of %d answers: %v", port, i, len(failed), tries, failed[0])
			}
		}
	}
}

// putTooMuch writes a request of 300 kB, and only then reads the refusal.
func (s *sites) putTooMuch(node int, port string) error {
	const size = 300_000
	conn, err := net.Dial("tcp", net.JoinHostPort(lab.Addr(node), port))
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(time.Minute))
	name := "plain.files.test"
	if port == lab.HTTPSPort {
		name = "files.test"
		conn = tls.Client(conn, &tls.Config{RootCAs: s.secure.RootCAs, ServerName: name})
	}
	// This may meet the reset, with or without meshswarm.
	fmt.Fprintf(conn, "PUT / HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", name, size, make([]byte, size))
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return err
	}
	if body, err := io.ReadAll(resp.Body); string(body) != "too large" {
		return fmt.Errorf("status %d, %q: %w", resp.StatusCode, body, lab.ErrOr(err))
	}
	return nil
}

func (s *sites) socketIO(t *testing.T) {
	// A session moves while its node has not heard of its task, or the task does not listen yet.
	for i := 1; i <= s.Nodes; i++ {
		cookies, from := map[string]bool{}, 0
		lab.Eventually(t, time.Minute, fmt.Sprint("both tasks at node", i), func() error {
			for range 4 {
				from++
				out, _ := lab.Command("curl", nil, "--silent", "--noproxy", "*", "--max-time", "20",
					"--interface", fmt.Sprint("127.0.2.", 1+from%250), "--output", "/dev/null",
					"--write-out", "%header{set-cookie}",
					"--header", "Host: chat.test", "http://"+net.JoinHostPort(lab.Addr(i), lab.HTTPPort))
				if strings.HasPrefix(out, "meshswarm-") {
					cookies[out] = true
				}
			}
			if len(cookies) != 2 {
				return fmt.Errorf("the cookies are %v", cookies)
			}
			return nil
		})
	}
	out, err := lab.Command(python, nil, "-c", chatClient,
		net.JoinHostPort(lab.Addr(1), lab.HTTPPort), net.JoinHostPort(lab.Addr(2), lab.HTTPPort))
	if err != nil || !strings.HasSuffix(out, "2 tasks\n") {
		t.Errorf("%v\n%s", err, out)
	}
}
