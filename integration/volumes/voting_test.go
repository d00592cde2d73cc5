package volumes

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/agent/api/health"
	"github.com/meshswarm/meshswarm/integration/internal/images"
	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/skiptest"
)

// TestVoting deploys examples/voting, votes, and checks that the votes are still there after the database's task was
// killed.
func TestVoting(t *testing.T) {
	skiptest.NotInCI(t)
	stack := fmt.Sprintf("voting%d", os.Getpid()) // volumes outlive stacks, and the engine may have some
	var l *lab.Lab
	t.Cleanup(func() { // after the end of the lab
		if l == nil || l.Engine == "" { // with the lab, the engines of its nodes are gone
			return
		}
		out, err := lab.Command("docker", []string{"DOCKER_HOST=" + l.Engine}, "volume", "rm",
			"--force", stack+"_votes")
		if err != nil {
			t.Errorf("remove the volume: %v\n%s", err, out)
		}
	})
	l = lab.NewOwn(t, 3, 1, images.Tools, images.Redis, "meshswarm-example/postgres:1")
	l.UseWebPorts(t)
	l.On(t, 1, "deploy", "--detach", "-c", "examples/voting/compose.yaml", stack)
	vote, result := fmt.Sprintf("http://%s:5000/", lab.Addr(2)), fmt.Sprintf("http://%s:5001/", lab.Addr(3))

	browser := http.Client{Timeout: 15 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for i, choice := range []string{"cats", "dogs", "dogs"} {
		lab.Eventually(t, 2*time.Minute, "a vote for "+choice, func() error {
			req, err := http.NewRequest(http.MethodPost, vote, strings.NewReader("choice="+choice))
			if err != nil {
				return err
			}
			// Each request is a separate voter, also when it is repeated because it got no response.
			req.AddCookie(&http.Cookie{Name: "voter", Value: fmt.Sprintf("00000000-0000-4000-8000-%012d", i)})
			resp, err := browser.Do(req)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			page, err := io.ReadAll(io.LimitReader(resp.Body, 1<<16))
			if err == nil && !strings.Contains(string(page), "You voted for "+choice) {
				err = fmt.Errorf("the page is: %s", page)
			}
			return err
		})
	}
	counted := func() error {
		page, err := lab.Fetch(result, 10*time.Second)
		if err == nil && !strings.Contains(page, "cats: 1\ndogs: 2") {
			err = fmt.Errorf("the page is: %s", page)
		}
		return err
	}
	lab.Eventually(t, 2*time.Minute, "the result", counted)
	_, secure := l.SiteCA(t)
	browser.Transport = lab.SiteTransport(2, secure, true)
	defer browser.CloseIdleConnections()
	for host, want := range map[string]string{"vote.localhost": "Cats or dogs?", "result.localhost": "cats: 1"} {
		lab.Eventually(t, time.Minute, "https://"+host, func() error {
			resp, err := browser.Get("https://" + host + ":" + lab.HTTPSPort)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if page, _ := io.ReadAll(resp.Body); !strings.Contains(string(page), want) {
				return fmt.Errorf("the page is: %s", page)
			}
			return nil
		})
	}

	database := "label=com.docker.swarm.service.name=" + stack + "_db"
	container := strings.TrimSpace(l.Docker(t, 1, "ps", "-q", "--filter", database))
	l.Docker(t, 1, "kill", container)
	lab.ExpectProblem(t, health.CodeTaskFailed, stack+"_db")
	lab.Eventually(t, 2*time.Minute, "a new task of the database", func() error {
		now := strings.TrimSpace(l.Docker(t, 1, "ps", "-q", "--filter", database))
		if now == "" || now == container {
			return fmt.Errorf("its containers: %q", now)
		}
		return counted()
	})
}
