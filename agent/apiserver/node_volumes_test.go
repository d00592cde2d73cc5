package apiserver

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
)

// volumeCall calls one of the routes for the volumes of all nodes.
func volumeCall(
	t *testing.T, c *client.Client, method, path string, query url.Values, body string,
) (api.VolumeList, int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, "http://x/meshswarm/volumes"+path+"?"+query.Encode(),
		bytes.NewReader([]byte(body)))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := c.HTTPClient().Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	var out api.VolumeList
	_ = json.Unmarshal(text, &out)
	return out, resp.StatusCode, string(text)
}

func volumeNames(l api.VolumeList) string {
	var names []string
	for _, v := range l.Volumes {
		names = append(names, fmt.Sprintf("%s/%s", v.Node, v.Name))
	}
	return strings.Join(names, " ")
}

func TestSwarmVolumes(t *testing.T) {
	fc, c := startManager(t)
	for _, tt := range []struct{ filters, want string }{
		{"", "node2/cache node1/data node2/data"}, {`{"node":["node1"]}`, "node1/data"}, {`{"dangling":["true"]}`,
			"node1/data node2/data"},
		{`{"dangling":["false"]}`, "node2/cache"}, {`{"driver":["nfs"]}`, "node2/cache"}, {`{"name":["dat"]}`,
			"node1/data node2/data"},
		{`{"label":["a=b"]}`, "node1/data node2/data"}, {`{"label":["a=c"]}`, ""},
	} {
		if l, code, text := volumeCall(t, c, "GET", "", url.Values{"filters": {tt.filters}}, ""); code != 200 ||
			volumeNames(l) != tt.want {
			t.Errorf("%s: %d %s", tt.filters, code, text)
		}
	}
	for _, tt := range []struct {
		method, path string
		query        url.Values
		body         string
		code         int
		want         string
	}{
		{"GET", "", url.Values{"filters": {`{"size":["1"]}`}}, "", 400, "invalid filter"},
		{"GET", "", url.Values{"filters": {`{"node":["node9"]}`}}, "", 404, "node9"},
		{"POST", "/create", url.Values{"node": {"node2"}}, `{"Name":"new"}`, 201, `"Node":"node2"`},
		{"POST", "/create", url.Values{"node": {"node2"}}, `{"Name":"new","ClusterVolumeSpec":{}}`, 400,
			"a cluster volume is on no node of its own"},
		{"DELETE", "/nothing", nil, "", 404, "no such volume: nothing"},
		{"DELETE", "/data", nil, "", 409, "volume data is on 2 nodes (node1, node2): say which one with --node"},
		{"DELETE", "/cache", nil, "", 409, "volume cache on node node2 is in use by web.1.x"},
		{"DELETE", "/data", url.Values{"node": {"node1"}}, "", 204, ""},
	} {
		if _, code, text := volumeCall(t, c, tt.method, tt.path, tt.query, tt.body); code != tt.code ||
			!strings.Contains(text, tt.want) {
			t.Errorf("%s %s %v: %d %s", tt.method, tt.path, tt.query, code, text)
		}
	}

	// A service that is scaled to 0 has data, which is neither pruned nor removed.
	spec := spec("db", withMount(mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}))
	create(t, c, spec)
	for _, made := range []state.Volume{
		{Name: "data"},                         // created by a user
		{Name: "data", Service: "db", Slot: 1}, // created by its task
	} {
		n := fc.store.View().Node(testNode).Clone()
		n.Volumes = []state.Volume{made}
		fc.change(t, n)
		if _, code, text := volumeCall(t, c, "DELETE", "/data", url.Values{"node": {"node1"}}, ""); code != 409 ||
			!strings.Contains(text, "holds data of service db") {
			t.Errorf("remove a service's data in %+v: %d %s", made, code, text)
		}
	}
	fc.asked = nil
	if l, code, text := volumeCall(t, c, "POST", "/prune", url.Values{"filters": {`{"all":["true"]}`}},
		""); code != 200 ||
		l.SpaceReclaimed != 10 {
		t.Errorf("prune: %d %s", code, text)
	}
	if got := strings.Join(fc.asked, "\n"); !strings.Contains(got, "prune "+testNode+"  all=true keep=[data]") ||
		!strings.Contains(got, "prune "+testWorker+"  all=true keep=[data]") { // it may not have reported it yet
		t.Errorf("asked:\n%s", got)
	}

	// The last report of a node that is down is still listed, with a warning about the node.
	n := fc.store.View().Node(testNode).Clone()
	n.Status.State = swarm.NodeStateDown
	fc.change(t, n)
	l, _, text := volumeCall(t, c, "GET", "", url.Values{"filters": {`{"node":["node1"]}`}}, "")
	if len(l.Volumes) != 1 || !l.Volumes[0].Away || len(l.Warnings) != 1 || l.Warnings[0] != "node node1 is down" {
		t.Errorf("a node that is down: %s", text)
	}
}

// A node goes on reporting a volume that its engine has lost, until a user gives it up.
func TestRemoveVanishedVolume(t *testing.T) {
	fc, c := startManager(t)
	create(t, c, spec("db", withMount(mount.Mount{Type: mount.TypeVolume, Source: "gone", Target: "/data"})))
	n := fc.store.View().Node(testNode).Clone()
	n.Volumes = []state.Volume{{Name: "gone", Service: "db", Slot: 1}}
	fc.change(t, n)

	if _, code, text := volumeCall(t, c, "DELETE", "/gone", url.Values{"node": {"node2"}}, ""); code != 404 {
		t.Errorf("on another node: got %d %s, want 404", code, text)
	}

	_, code, text := volumeCall(t, c, "DELETE", "/gone", url.Values{"node": {"node1"}}, "")
	asked := strings.Join(fc.asked, "\n")
	if code >= 300 || !strings.Contains(asked, "remove "+testNode+" gone") {
		t.Errorf("got %d %s, want the node to give it up; the requests were:\n%s", code, text, asked)
	}
}
