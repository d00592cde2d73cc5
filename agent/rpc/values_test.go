package rpc

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/meshswarm/meshswarm/internal/jsonbody"
)

// A worker's message of 1 MiB could otherwise become 350,000 structs on a manager.
func TestTooManyValuesAreNotDecoded(t *testing.T) {
	text := append(append([]byte("["), bytes.Repeat([]byte("{},"), MaxUp/3-2)...), "{}]"...)
	var got []JoinRequest

	err := ReadJSON(httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(text)), &got)
	if !errors.Is(err, ErrBadRequest) || len(got) > 0 {
		t.Errorf("a request: decoded %d values with %v, want %v", len(got), err, ErrBadRequest)
	}

	var wire bytes.Buffer
	s := &Stream{in: &wire, out: &wire, maxIn: MaxUp, maxOut: MaxUp, flush: func() error { return nil }}
	if err := s.SendRaw(text); err != nil {
		t.Fatal(err)
	}
	err = s.Receive(&got)
	if _, ok := errors.AsType[*jsonbody.Error](err); !ok || len(got) > 0 {
		t.Errorf("a message: decoded %d values with %v, want the limit on elements", len(got), err)
	}
}
