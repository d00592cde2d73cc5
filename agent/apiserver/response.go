package apiserver

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state/reason"
)

// statusRecorder records the status of a response. It marks an error as foreign, such as one from the engine, unless
// the handler has dealt with reason.Header.
type statusRecorder struct {
	http.ResponseWriter
	code    int
	flushed bool // the response is a stream
	// onAnswer, unless it is nil, is called when the response begins, and perhaps again later.
	onAnswer func()
}

// begin records the status with which the response begins.
func (w *statusRecorder) begin(code int) {
	w.code = code
	if w.onAnswer != nil {
		w.onAnswer()
	}
}

func (w *statusRecorder) WriteHeader(code int) {
	firstFinal := w.code == 0 && code >= 200
	if firstFinal || code == http.StatusSwitchingProtocols {
		w.begin(code)
	}
	if _, marked := w.Header()[reason.Header]; code >= http.StatusBadRequest && !marked {
		reason.SetHeader(w.Header(), reason.Message{})
	}
	w.ResponseWriter.WriteHeader(code)
}

func (w *statusRecorder) Write(b []byte) (int, error) {
	if w.code == 0 {
		w.begin(http.StatusOK)
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap is for http.ResponseController.
func (w *statusRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Flush is for Docker's log writer, which needs the interface.
func (w *statusRecorder) Flush() {
	w.flushed = true
	_ = http.NewResponseController(w.ResponseWriter).Flush()
}

// Hijack is for the proxy's connection upgrades.
func (w *statusRecorder) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	w.begin(http.StatusSwitchingProtocols)
	return http.NewResponseController(w.ResponseWriter).Hijack()
}

// writeFailure writes an error in the JSON of Docker's server, with its marks in a header.
func writeFailure(w http.ResponseWriter, code int, m reason.Message) error {
	reason.SetHeader(w.Header(), m)
	return httputils.WriteJSON(w, code, &types.ErrorResponse{Message: m.String()})
}

// markMissing lets viewers see the engine's usual answer that it lacks a volume or a network, which quotes only the
// name that they have asked for. Any other text, such as a driver's, has no entry in the header, and is foreign.
func markMissing(resp *http.Response, path string) {
	if resp.StatusCode != http.StatusNotFound {
		return
	}
	if name, ok := strings.CutPrefix(path, "/volumes/"); ok {
		reason.SetHeader(resp.Header, reason.Sprintf("get %s: no such volume", name))
	} else if name, ok := strings.CutPrefix(path, "/networks/"); ok {
		reason.SetHeader(resp.Header, reason.Sprintf("network %s not found", name))
	}
}

// copyResponse copies the status, the headers that the version middleware has not set, and the body as it arrives.
func copyResponse(w http.ResponseWriter, resp *http.Response) {
	for _, k := range []string{"Content-Type", "Content-Length", api.LevelHeader, api.OpenMachinesHeader} {
		if v := resp.Header.Get(k); v != "" {
			w.Header().Set(k, v)
		}
	}
	w.WriteHeader(resp.StatusCode)
	flushCopy(w, resp.Body)
}

// flushCopy copies until the end and flushes after each read, so that streams do not wait in a buffer. If r breaks
// off, so does the response.
func flushCopy(w http.ResponseWriter, r io.Reader) {
	rc := http.NewResponseController(w)
	buf := make([]byte, 32<<10)
	for {
		n, err := r.Read(buf)
		if n > 0 {
			if _, werr := w.Write(buf[:n]); werr != nil {
				return
			}
			_ = rc.Flush()
		}
		if err == io.EOF {
			return
		}
		if err != nil {
			panic(http.ErrAbortHandler)
		}
	}
}
