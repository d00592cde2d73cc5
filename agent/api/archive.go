package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"
)

// DefaultExportPause is how long an export may pause the writers of a volume.
const DefaultExportPause = 2 * time.Second

// The headers and the trailer of the response for RouteNodeExport. Warnings and errors are Go string literals
// (strconv.QuoteToASCII), because the file names in them may contain any bytes.
const (
	// SizeHeader has the archive's approximate size in bytes, if the node knows it.
	SizeHeader = "X-Meshswarm-Size"
	// WarningHeader says why the archive is not a consistent snapshot of one instant.
	WarningHeader = "X-Meshswarm-Warning"
	// ResultTrailer is ResultOK after a whole archive, and else says what has failed.
	ResultTrailer = "X-Meshswarm-Result"
	ResultOK      = "ok"
)

// Export is a volume as a tar archive. Reading it ends with io.EOF only if it is whole.
type Export struct {
	// Size is about how many bytes it has; 0: unknown.
	Size int64
	// Warning says why its files are not a consistent snapshot of one instant; empty if they are.
	Warning  string
	response *http.Response
}

// Read implements io.Reader.
func (e *Export) Read(b []byte) (int, error) {
	n, err := e.response.Body.Read(b)
	if err == nil {
		return n, nil
	} else if err != io.EOF {
		return n, fmt.Errorf("the transfer from the node was interrupted: %w", err)
	}
	if result := e.response.Trailer.Get(ResultTrailer); result != ResultOK {
		return n, errors.New(cmp.Or(unquote(result), "the transfer from the node was interrupted"))
	}
	return n, io.EOF
}

// Close implements io.Closer.
func (e *Export) Close() error { return e.response.Body.Close() }

func unquote(text string) string {
	plain, _ := strconv.Unquote(text)
	return cmp.Or(plain, text)
}

// ExportVolume returns a node's volume. Its writers are paused for at most pause; with 0 not at all.
func (c Client) ExportVolume(ctx context.Context, node, name string, pause time.Duration) (*Export, error) {
	request := RouteNodeExport.For(node, "volume", name, "pause", pause.String())
	response, err := c.Do(ctx, request, nil)
	if err != nil {
		return nil, err
	}
	size, _ := strconv.ParseInt(response.Header.Get(SizeHeader), 10, 64)
	return &Export{size, unquote(response.Header.Get(WarningHeader)), response}, nil
}

// Imported is the response for RouteNodeImport.
type Imported struct {
	// Warning says which metadata the node could not keep.
	Warning string `json:"Warning,omitempty"`
}

// ImportVolume creates a volume on a node from a tar archive, which may be compressed with gzip. The volume exists only
// once it is whole.
func (c Client) ImportVolume(ctx context.Context, node, name string, archive io.Reader) (Imported, error) {
	return c.importAt(ctx, RouteNodeImport.For(node, "volume", name), archive)
}

func (c Client) importAt(ctx context.Context, request Request, archive io.Reader) (out Imported, err error) {
	response, err := c.Do(ctx, request, archive)
	if err != nil {
		return out, err
	}
	defer response.Body.Close()
	if err := json.NewDecoder(io.LimitReader(response.Body, maxError)).Decode(&out); err != nil {
		return out, fmt.Errorf("read the node's answer: %w", err)
	}
	return out, nil
}
