package apiserver

import (
	"bufio"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// lateTransport does what http.Transport does on a busy machine: it sends the request's body, and checks that nothing
// follows only after the response has begun. If that read fails, it breaks off the response.
type lateTransport struct{ begun chan struct{} }

func (l lateTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if _, err := io.CopyN(io.Discard, r.Body, r.ContentLength); err != nil {
		return nil, err
	}
	body, w := io.Pipe()
	go func() {
		_, _ = io.WriteString(w, "pushing\n")
		<-l.begun
		_, err := io.Copy(io.Discard, r.Body)
		w.CloseWithError(err)
	}()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, ContentLength: -1, Body: body}, nil
}

func TestProxyKeepsQuickResponse(t *testing.T) {
	late := lateTransport{make(chan struct{})}
	e := &engine{transport: &http.Transport{}, log: slog.New(slog.DiscardHandler)}
	e.transport.RegisterProtocol("http", late)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := e.proxy(r.Context(), w, r, nil); err != nil {
			t.Error(err)
		}
	}))
	defer server.Close()
	resp, err := server.Client().Post(server.URL+"/images/a/push", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	lines := bufio.NewReader(resp.Body)
	first, _ := lines.ReadString('\n')
	close(late.begun)
	if _, err := io.ReadAll(lines); first != "pushing\n" || err != nil {
		t.Errorf("the response is %q, and ends with %v", first, err)
	}
}
