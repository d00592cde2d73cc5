package builds

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// testNeighbours deploys an image that the node has built, and checks that later builds leave its service alone.
func (n node) testNeighbours(t *testing.T) {
	site := project(t, "RUN echo served >/srv/index.html", `CMD ["httpd", "-f", "-p", "8080", "-h", "/srv"]`)
	n.build(t, site, "site:1")
	n.node.Do(t, "swarm", "update", "--dispatcher-heartbeat", "1m") // no task is replaced because the machine is busy
	n.node.Do(t, "network", "create", "--driver", "overlay", "--subnet", "10.77.0.0/24", "back")
	n.node.Do(t, strings.Fields("service create --detach --name site --network back --publish 8080:8080 "+
		"--stop-grace-period 0s site:1")...)
	url := "http://" + n.addr + ":8080/"
	if got := lab.AnswerOf(t, url); got != "served\n" {
		t.Fatalf("the service answers %q", got)
	}
	task := n.node.Do(t, "service", "ps", "--quiet", "site")
	t.Run("memory", func(t *testing.T) {
		r := n.begin(t, project(t, "RUN dd if=/dev/zero of=/dev/null bs=1G count=1"), "--memory", "128m")
		for ended := false; !ended; {
			select {
			case <-r.done:
				ended = true
			case <-time.After(50 * time.Millisecond):
			}
			if _, err := lab.Fetch(url, patience); err != nil {
				t.Fatalf("the service does not answer: %v", err)
			}
		}
		n.fails(t, r, "Dockerfile:2:", "out of memory", "--memory")
	})
	t.Run("network", func(t *testing.T) {
		lab.AsRoot(t, "make a network from which no attempt leaves the machine")
		n.testNetwork(t, url)
	})
	if now := n.node.Do(t, "service", "ps", "--quiet", "site"); now != task {
		t.Errorf("the service had the task %s, and now has %s", task, now)
	}
}

// testNetwork: a step reaches the test's server, but neither the service nor a port of the node's loopback device.
func (n node) testNetwork(t *testing.T, published string) {
	container, err := n.node.Docker("", "ps", "--quiet", "--filter", "label=com.docker.swarm.service.name=site")
	check(t, err)
	addrs := n.node.Do(t, "service", "inspect", "--format", "{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}", "site")
	ownAddrs, err := n.node.Docker("", "exec", container, "busybox", "ip", "addr")
	check(t, err)
	inside := "http://site:8080/"
	for _, found := range regexp.MustCompile(`(10\.77\.0\.\d+)/`).FindAllStringSubmatch(addrs+ownAddrs, -1) {
		inside += " http://" + found[1] + ":8080/"
	}
	const try = `for url in %s; do (timeout %d wget -qO /dev/null $url && echo ran $url) & done; wait`
	if out, err := n.node.Docker("", "exec", container, "sh", "-c", fmt.Sprintf(try, inside, 60)); err != nil ||
		strings.Count(out, "ran ") < 3 {
		t.Fatalf("a task does not reach its service by name, virtual IP and address: %v\n%s", err, out)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	local := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	go local.Serve(l)
	defer local.Close()
	urls := fmt.Sprintf("%s %s http://%s/ http://$gateway:%d/ http://$gateway:8080/", inside, published, l.Addr(),
		l.Addr().(*net.TCPAddr).Port)
	out := n.build(t, project(t, "RUN wget -qO- "+n.server+" && ! test -e "+n.node.Dir+
		` && gateway=$(busybox ip route | awk '/default/ { print $3 }') && test -n "$gateway" && `+
		fmt.Sprintf(try, urls, 2)), n.newTag(t))
	if ran(out) != "" {
		t.Errorf("the step has reached %s", ran(out))
	}
}

// TestFullDisk: a build that needs more than the disk has ends with a sentence, and gives the space back.
func TestFullDisk(t *testing.T) {
	skiptest.NotInCI(t)
	lab.AsRoot(t, "mount a small disk")
	for i, kind := range kinds() {
		if kind == docker {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			b := newBuilder(t, kind, i+1)
			disk := b.data() + "/engine"
			check(t, os.MkdirAll(disk, 0o700))
			check(t, os.Chown(b.data(), b.node.Account, b.node.Account))
			options := fmt.Sprintf("size=300m,mode=700,uid=%d,gid=%[1]d", b.node.Account)
			check(t, unix.Mount("tmpfs", disk, "tmpfs", 0, options))
			t.Cleanup(func() { check(t, unix.Unmount(disk, unix.MNT_DETACH)) })
			n := startNode(t, b)
			before := n.traces(t)
			large := project(t, "COPY large /")
			shell(t, large, "truncate -s 300M large")
			for _, dir := range []string{
				project(t, "RUN dd if=/dev/zero of=/endless bs=4M"),
				project(t, "RUN truncate -s 300M /holes-that-a-layer-fills"), large,
			} {
				n.fails(t, n.begin(t, dir), "the disk of "+disk, "left")
				n.leavesNothing(t, before)
			}
			n.build(t, project(t, "RUN echo small >/small"), n.newTag(t))
		})
	}
}
