package upgrade

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/docker/docker/client"
	"github.com/google/go-cmp/cmp"

	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

func TestFindOldTasks(t *testing.T) {
	labels := map[string]string{
		"db":   `{"com.docker.swarm.service.name":"db"}`,
		"api":  `{"com.docker.swarm.service.name":"api"}`,
		"new":  `{"com.docker.swarm.service.name":"web","meshswarm.log":"{}"}`,
		"past": `{"com.docker.swarm.service.name":"past"}`,
	}
	const running = `{"ID":%q,"ServiceID":"s","Status":{"State":"running"}},`
	const ended = `{"ID":"past","ServiceID":"s","Status":{"State":"shutdown"}}`
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case strings.HasSuffix(path, "/_ping"):
		case strings.HasSuffix(path, "/info"):
			fmt.Fprint(w, `{"Swarm":{"NodeID":"worker"}}`)
		case strings.HasSuffix(path, "/containers/json"):
			fmt.Fprintf(w, `[{"Labels":%s},{"Labels":%s},{}]`, labels["db"], labels["new"])
		case strings.Contains(r.URL.RawQuery, "mixed"):
			fmt.Fprintf(w, "["+strings.Repeat(running, 4)+ended+"]", "db", "new", "api", "db")
		default:
			fmt.Fprintf(w, "["+strings.Repeat(running, 2)+ended+"]", "new", "gone")
		}
	})
	const inspect = "/meshswarm/tasks/{id}/engine/{v}/containers/task/json"
	mux.HandleFunc(inspect, func(w http.ResponseWriter, r *http.Request) {
		found, ok := labels[r.PathValue("id")]
		if !ok {
			http.NotFound(w, r)
			return
		}
		fmt.Fprintf(w, `{"Config":{"Labels":%s}}`, found)
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	node, err := client.NewClientWithOpts(client.WithHost("tcp://" + server.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}

	steps := []*upgradeStep{{id: "mixed"}, {id: "fresh"}, {id: "mixed", skip: "it runs this binary"}, {id: selfNode}}
	upgrade{Program: &command.Program{Manager: node}, node: node}.findOldTasks(t.Context(), steps)

	var got []string
	for _, s := range steps {
		got = append(got, s.obstacle)
	}
	const refusal = "an old version started the tasks of %s: " +
		"replace them with `meshswarm service update --force SERVICE`"
	want := []string{fmt.Sprintf(refusal, "api, db"), "", "", fmt.Sprintf(refusal, "db")}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("obstacles (-want +got):\n%s", diff)
	}
}
