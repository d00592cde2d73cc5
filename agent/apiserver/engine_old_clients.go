package apiserver

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"

	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Docker 29 refuses API versions that the socket serves: those below 1.44, or in later releases below 1.40. Such a
// request goes to the engine in its oldest version, and what has changed in between is translated.

// oldestVersion returns the oldest API version that the engine serves, or "" if it does not say. It is asked only for
// old clients, because Docker runs several programs to answer.
func (e *engine) oldestVersion(ctx context.Context, p pingResult) string {
	if p.oldest != "" || versions.LessThan(p.version, "1.44") { // older engines serve all versions
		return p.oldest
	}
	var v types.Version
	if e.query(ctx, p.version, http.MethodGet, "/version", nil, &v) != nil {
		return ""
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.last == p {
		e.last.oldest = cmp.Or(v.MinAPIVersion, MinVersion)
	}
	return v.MinAPIVersion
}

// raised translates between a client's API version and the newer version in which the engine receives its request.
type raised struct{ client, engine string }

// crosses reports whether API version change is newer than the client's, but not newer than the engine's.
func (v raised) crosses(change string) bool {
	return v.client != "" && versions.LessThan(v.client, change) && !versions.LessThan(v.engine, change)
}

// request rewrites a request so that it means to the engine what it meant in the client's version.
func (v raised) request(r *http.Request, path string) error {
	q := r.URL.Query()
	addFilter := func(key, value string) error {
		f, err := filters.FromJSON(q.Get("filters"))
		if err != nil || f.Contains(key) {
			return err
		}
		f.Add(key, value)
		text, err := filters.ToJSON(f)
		q.Set("filters", text)
		r.URL.RawQuery = q.Encode()
		return err
	}
	switch {
	case path == "/images/json" && v.crosses("1.25") && q.Get("filter") != "":
		return addFilter("reference", q.Get("filter"))
	case path == "/volumes/prune" && v.crosses(pruneAnonymousVersion):
		return addFilter("all", "true")
	case path == "/containers/create" && v.crosses("1.40"):
		var req container.CreateRequest
		if err := peek(r, &req); err != nil || req.HostConfig == nil || req.HostConfig.IpcMode != "" {
			return err
		}
		return changeBody(r, func(o jsonObject) error {
			o["HostConfig"] = takeKey(o, "HostConfig")
			return o.merge("HostConfig", map[string]any{"IpcMode": container.IPCModeShareable})
		})
	}
	return nil
}

// imagePaths are the paths whose responses describe images.
var imagePaths = lazyregexp.New(`^/images/(.+/)?json$|^/system/df$`)

// response gives a response the form that its client expects.
func (v raised) response(resp *http.Response, path string) error {
	if v.crosses("1.42") && resp.Header.Get("Content-Type") == types.MediaTypeMultiplexedStream {
		resp.Header.Set("Content-Type", types.MediaTypeRawStream) // only the name is new
	}
	if !v.crosses("1.44") || resp.StatusCode != http.StatusOK {
		return nil
	}
	if resp.Request.Method != http.MethodGet || !imagePaths.MatchString(path) {
		return nil
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxEngineAnswer))
	if err != nil {
		return err
	}
	var one jsonObject
	switch {
	case path == "/images/json":
		body, err = v.imageList(body)
	case json.Unmarshal(body, &one) != nil || one == nil:
	case path == "/system/df":
		if one["Images"], err = v.imageList(takeKey(one, "Images")); err == nil {
			body, err = json.Marshal(one)
		}
	default:
		one["VirtualSize"] = one["Size"]
		body, err = json.Marshal(one)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	resp.ContentLength = int64(len(body))
	resp.Header.Set("Content-Length", strconv.Itoa(len(body)))
	return err
}

// imageList restores VirtualSize, and the placeholders without which old clients do not show an unnamed image.
func (v raised) imageList(list []byte) ([]byte, error) {
	var images []jsonObject
	err := json.Unmarshal(list, &images)
	none := func(names json.RawMessage) bool { return !bytes.ContainsRune(names, '"') }
	for _, image := range images {
		if image == nil {
			continue
		}
		image["VirtualSize"] = image["Size"]
		if v.crosses("1.43") && none(image["RepoTags"]) && none(image["RepoDigests"]) {
			err = errors.Join(err, image.set("RepoTags", []string{"<none>:<none>"}),
				image.set("RepoDigests", []string{"<none>@<none>"}))
		}
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(images)
}
