package apiserver

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/klauspost/compress/zstd"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// copyTarget returns the container into which a request copies files; "" for all other requests.
func copyTarget(method, path string) string {
	if method != http.MethodPut {
		return ""
	}
	return containerOfArchive(path)
}

// containerOfArchive returns the container whose files a path stands for, or "".
func containerOfArchive(path string) string {
	segs := segments(path)
	if len(segs) != 3 || segs[0] != "containers" || segs[2] != "archive" {
		return ""
	}
	return segs[1]
}

// wantsZstdArchive reports whether a request copies files out of a container, and accepts them compressed with zstd.
// The engines only offer gzip, which takes ten times as long as the copy itself.
func wantsZstdArchive(r *http.Request, path string) bool {
	if r.Method != http.MethodGet || containerOfArchive(path) == "" {
		return false
	}
	for encoding := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		if strings.TrimSpace(encoding) == "zstd" {
			return true
		}
	}
	return false
}

// archiveWindow is the memory in which zstd looks for repetitions in an archive.
const archiveWindow = 1 << 20

// compressArchive compresses the body of a response with zstd. If the body breaks off, so does the result.
func compressArchive(resp *http.Response) {
	plain := resp.Body
	compressed, sink := io.Pipe()
	go func() { // it ends when the body is closed, or with the request
		defer plain.Close()

		out, _ := zstd.NewWriter(sink, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(archiveWindow)) // the options are valid
		_, err := io.Copy(out, plain)
		if err == nil {
			err = out.Close()
		}
		sink.CloseWithError(err)
	}()

	resp.Body = compressed
	resp.ContentLength = -1
	resp.Header.Del("Content-Length")
	resp.Header.Set("Content-Encoding", "zstd")
}

// syncCopy flushes the files that were copied into a container's volumes and bind mounts to disk. No engine does so
// before it answers, so a power failure would leave them empty. All writable mounts are synced, because symbolic links
// can redirect a copy into any of them.
func (e *engine) syncCopy(ctx context.Context, version, id string) error {
	var found struct{ Mounts []container.MountPoint }
	err := e.container(ctx, version, id, &found)
	if err == nil {
		var written []string
		for _, m := range found.Mounts {
			if m.RW && m.Source != "" {
				written = append(written, m.Source)
			}
		}
		err = durable.SyncFileSystems(written...)
	}
	if err != nil {
		return fmt.Errorf("the files were copied, but may not be on the disk: %w", err)
	}
	return nil
}
