package volume

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/docker/docker/client"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/cmd/internal/command"
)

// TestNextNodeContinues: when a node's copy turns out to be damaged, the pass goes on from the next node, and nothing
// arrives twice.
func TestNextNodeContinues(t *testing.T) {
	var whole bytes.Buffer
	pass, block := snapshot.NewEncoder(&whole), bytes.Repeat([]byte("x"), snapshot.BlockSize)
	if err := errors.Join(pass.Entry(&snapshot.Entry{Path: "v", Type: snapshot.Dir}),
		pass.Entry(&snapshot.Entry{Path: "v/f", Type: snapshot.File, Size: 2 * snapshot.BlockSize}),
		pass.Block(0, block), pass.Block(1, block), pass.End()); err != nil {
		t.Fatal(err)
	}
	node, err := client.NewClientWithOpts()
	if err != nil {
		t.Fatal(err)
	}
	manager := api.Client{Node: node, Send: func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		w.Header().Set("Trailer", api.ResultTrailer)
		if r.URL.Query().Get("node") == "good" {
			w.Write(whole.Bytes())
		} else {
			w.Write(whole.Bytes()[:whole.Len()*3/4])
			w.Header().Set(api.ResultTrailer, strconv.Quote("a damaged block"))
		}
		return w.Result(), nil
	}}
	var got, messages bytes.Buffer
	p := &command.Program{}
	p.Out, p.Err = io.Discard, &messages
	from := &chosen{
		Nodes: []string{"bad", "good"}, catalog: &catalog{swarm: manager}, volume: "v",
	}
	if err := from.send(t.Context(), p, true, "v", snapshot.NewEncoder(&got)); err != nil ||
		!bytes.Equal(got.Bytes(), whole.Bytes()) || !strings.Contains(messages.String(), "WARNING: a damaged block") {
		t.Errorf("got %d of %d bytes: %v\n%s", got.Len(), whole.Len(), err, &messages)
	}
	from.Nodes = from.Nodes[:1]
	if err := from.send(t.Context(), p, true, "v", snapshot.NewEncoder(io.Discard)); err == nil ||
		err.Error() != "a damaged block" {
		t.Errorf("without another node: %v", err)
	}
}
