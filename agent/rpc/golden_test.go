package rpc

import (
	"bytes"
	"fmt"
	"net/http/httptest"
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The messages of released versions on the control port keep their meaning. Its paths are in
// agent/manager/access_test.go.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "join-request", goldentest.JSON[JoinRequest]())
	goldentest.Check(t, "join-response", goldentest.JSON[JoinResponse]())
	words := map[string]any{"meshswarm-raft-2": ProtoRaft, "h2": ProtoHTTP}
	for code, e := range map[string]*Error{
		"400 bad_request":    ErrBadRequest,
		"401 no_certificate": ErrNoCertificate,
		"403 bad_token":      ErrBadToken,
		"403 forbidden":      ErrForbidden,
		"403 removed":        ErrRemoved,
		"403 unknown_node":   ErrUnknownNode,
		"404 not_found":      ErrNotFound,
		"421 not_leader":     ErrNotLeader,
		"429 too_many":       ErrTooMany,
		"503 unavailable":    ErrUnavailable,
	} {
		words[code] = fmt.Sprint(e.Status, " ", e.Code)
	}
	goldentest.CheckWords(t, words)
	goldentest.CheckValue(t, "error", goldentest.Codec[Error]{
		Encode: func(e Error) ([]byte, error) {
			w := httptest.NewRecorder()
			WriteError(w, &e)
			return w.Body.Bytes(), nil
		},
		Decode: func(data []byte) (Error, error) {
			w := httptest.NewRecorder()
			w.WriteHeader(ErrNotLeader.Status)
			w.Body.Write(data)
			return *readError(w.Result()).(*Error), nil
		},
	}, Error{Status: ErrNotLeader.Status, Code: "code", Message: "message", Leader: "leader"})
}

// A message follows its length in four bytes.
func TestGoldenFrames(t *testing.T) {
	const wire = "\x00\x00\x00\x02{}\x00\x00\x00\x00\x00\x00\x00\x03\x01ab"
	var out bytes.Buffer
	s := &Stream{
		in:     bytes.NewBufferString(wire),
		out:    &out,
		maxIn:  MaxUp,
		maxOut: MaxDown,
		flush:  func() error { return nil },
	}
	if err := s.SendRaw([]byte("{}"), nil, []byte("\x01ab")); err != nil || out.String() != wire {
		t.Errorf("%q, %v", out.String(), err)
	}
	for _, want := range []string{"{}", "", "\x01ab"} {
		if got, err := s.ReceiveRaw(); err != nil || string(got) != want {
			t.Errorf("%q, not %q: %v", got, want, err)
		}
	}
}
