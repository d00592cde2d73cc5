package traffic

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestMainJob is the main promise, used as a user would: three nodes, redis, six replicas of a web server behind one
// published port, and thousands of requests to all three nodes.
//
//test:tags alone basic
func TestMainJob(t *testing.T) {
	l := lab.NewOwn(t, 3, 1, images.Redis, images.Web)
	l.On(t, 1, "network", "create", "app")
	// With the images' interval of a second, the health checks of seven tasks would take half of a machine with two
	// processors.
	l.On(t, 1, "service", "create", "--detach", "--name", "redis", "--network", "app", "--health-interval", "5s",
		images.Redis)
	l.Deploy(t, lab.Unwatched, "--name", "web", "--replicas", "6", "--network", "app", "--health-interval", "5s",
		"--publish", "8080:8080", images.Web)
	l.AwaitReplicas(t, time.Minute, "redis", "1/1")
	for i := 1; i <= 3; i++ {
		lab.AnswerOf(t, fmt.Sprintf("http://%s:8080/", lab.Addr(i)))
	}

	const workers = 24
	requests := skiptest.Rounds(5000, 20000)
	var mu sync.Mutex
	var all []lab.Result
	var wg sync.WaitGroup
	start := time.Now()
	for w := range workers {
		wg.Go(func() {
			for i := w; i < requests; i += workers {
				x := lab.Request(1+i%3, 8080, "/")
				mu.Lock()
				all = append(all, x)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	t.Logf("%d requests in %v", len(all), time.Since(start).Round(time.Millisecond))
	failed, slow := 0, 0
	for _, x := range all {
		if x.Dur > time.Second {
			slow++
			if slow <= 10 {
				t.Logf("slow: node%d after %v took %v", x.Node, x.Start.Sub(start), x.Dur)
			}
		}
		if x.Err != nil {
			failed++
			if failed <= 5 {
				t.Errorf("request to node%d after %v: %v after %v\n%s", x.Node, x.Start.Sub(start), x.Err, x.Dur,
					x.FullText)
			}
		}
	}
	if failed > 0 {
		t.Errorf("%d of %d requests failed", failed, requests)
	}
	hosts := lab.Answered(all)
	if len(hosts) != 6 {
		t.Errorf("%d replicas responded, want all 6: %v", len(hosts), hosts)
	}
	for host, n := range hosts {
		if n < requests/6/2 || n > requests/6*2 {
			t.Errorf("replica %s got %d of %d requests: the spread is not even", host, n, requests)
		}
	}
	for i, pid := range l.Agents(t) {
		t.Logf("agent of node%d after the load: %.1f MiB RSS", i+1,
			float64(lab.ProcKiB(t, fmt.Sprintf("/proc/%d/status", pid), "VmRSS:"))/1024)
	}
	// Each visit has a number from redis, and no number appears twice, because all replicas share one counter.
	visits := map[string]bool{}
	for _, x := range all {
		if _, visit, ok := strings.Cut(x.FullText, ", visit "); ok {
			visits[visit] = true
		}
	}
	if len(visits) != requests-failed {
		t.Errorf("%d different visit numbers in %d answers", len(visits), requests-failed)
	}
}

// TestNginx runs an image that was not made for meshswarm.
func TestNginx(t *testing.T) {
	skiptest.NotInCI(t)
	l := lab.NewOwn(t, 2, 1, images.Nginx)
	l.Deploy(t, "--name", "nginx", "--replicas", "2", "--publish", "8081:80", images.Nginx)
	for i := 1; i <= 2; i++ {
		out := lab.AnswerOf(t, fmt.Sprintf("http://%s:8081/", lab.Addr(i)))
		if !strings.Contains(strings.ToLower(out), "nginx") {
			t.Errorf("node%d:\n%s", i, out)
		}
	}
}
