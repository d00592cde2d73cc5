package assign

import (
	"bytes"
	"compress/flate"
	"encoding/json"
	"fmt"
	"io"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
	"github.com/meshswarm/meshswarm/state"
)

// TestGolden: leaders and nodes of released versions can read each other's shares.
func TestGolden(t *testing.T) {
	goldentest.CheckKeys(t, share{})
	goldentest.CheckValue(t, "share", goldentest.Codec[share]{
		Encode: func(s share) ([]byte, error) { return s.encode()[0], nil },
		Decode: decodeShare,
		Text: func(message []byte) ([]byte, error) {
			text, err := io.ReadAll(flate.NewReader(bytes.NewReader(message[1:])))
			return fmt.Appendf(nil, `{"Format":%d,"Share":%s}`, message[0], text), err
		},
	}, goldentest.Filled[share]())
}

// TestGoldenRows: rows, which are assembled by hand, are equal to the output of encoding/json for state.Assignments.
func TestGoldenRows(t *testing.T) {
	task, revision := goldentest.Filled[state.Task](), goldentest.Filled[state.Revision]()
	var a state.Assignments
	for _, tt := range []struct {
		body body
		into any
	}{
		{&taskBody{task: &task, revision: &revision, labels: map[string]string{"a": "b"}, auth: "auth"}, &a.Tasks},
		{networkBody(goldentest.Filled[state.AssignedNetwork]()), &a.Networks},
		{&serviceBody{AssignedService: goldentest.Filled[state.AssignedService]()}, &a.Services},
		{&endpointBody{task: &task, hostname: "h", state: state.EndpointServing}, &a.Endpoints},
		{nodeBody(goldentest.Filled[state.AssignedNode]()), &a.Nodes},
	} {
		r := row{key: "key", body: tt.body}
		want := "{" + string(r.json(func(string) bool { return true })) + "}"
		if err := json.Unmarshal([]byte(want), tt.into); err != nil {
			t.Fatalf("%v: %s", err, want)
		}
		if got, err := json.Marshal(tt.into); err != nil || string(got) != want {
			t.Errorf("%T: %v\ngot  %s\nwant %s", tt.body, err, got, want)
		}
	}
}
