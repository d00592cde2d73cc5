package disk

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"time"

	"github.com/docker/docker/api/server/httputils"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/agent/volume/copier"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// passMagic is the start of an encoded pass (agent/snapshot). An import accepts that format besides tar archives.
const passMagic = "MSVS" + string(rune(snapshot.Version))

// validName matches the names that all engines allow for volumes.
var validName = lazyregexp.New(`^[a-zA-Z0-9][a-zA-Z0-9_.-]+$`)

// ServeArchive answers api.RouteNodeExport and RouteNodeImport. Its errors have the classes of errdefs.
func (d *Disk) ServeArchive(ctx context.Context, w http.ResponseWriter, r *http.Request) (err error) {
	query := r.URL.Query()
	name := query.Get("volume")
	if !validName.MatchString(name) || len(name) > 255 || anonymous(name) {
		return apierr.Invalid("%q is not the name of a volume: that has two or more letters, digits and _.-, and "+
			"begins with a letter or digit", name)
	}
	if r.Method == http.MethodPut {
		v := Volume{Name: name}
		if json.Unmarshal([]byte(cmp.Or(query.Get("labels"), "{}")), &v.Labels) != nil {
			return apierr.Invalid("labels must be a JSON object of strings")
		}
		into := d
		if path := query.Get("path"); query.Has("path") {
			if _, err := d.resolveData(ctx, path); err != nil {
				return apierr.Invalid("%w", err)
			}
			into = d.WithPaths(map[string]string{name: filepath.Clean(path)})
			v.Labels = map[string]string{snapshot.LabelFile: query.Get("file")}
		}
		err = into.importTar(ctx, w, v, r.Body)
	} else {
		budget := api.DefaultExportPause
		if query.Has("pause") {
			if budget, err = time.ParseDuration(query.Get("pause")); err != nil || budget < 0 {
				return apierr.Invalid("pause: %q is not a duration such as 2s, or 0", query.Get("pause"))
			}
		}
		err = d.exportTar(ctx, w, name, budget)
	}
	switch {
	case errors.Is(err, ErrNoVolume):
		return apierr.NotFound("%w", err)
	case errors.Is(err, ErrExists):
		return apierr.Conflict("%w", err)
	case errors.Is(err, snapshot.ErrDamaged):
		return apierr.Invalid("%w", err)
	}
	return err
}

func (d *Disk) importTar(ctx context.Context, w http.ResponseWriter, v Volume, archive io.Reader) error {
	tag := "import " + rand.Text()
	in, err := d.Create(ctx, tag, []Volume{v})
	if err != nil {
		return err
	}
	defer in.Close()
	r := bufio.NewReader(archive)
	if head, _ := r.Peek(len(passMagic)); string(head) == passMagic {
		err = snapshot.Decode(r, in)
	} else {
		err = snapshot.ReadTar(r, v.Name, in)
	}
	if err = cmp.Or(err, in.checkWhole()); err != nil {
		return err
	}
	in.process.close()
	in.process = nil
	// Commit without sealing: after a crash, nothing would commit or discard a sealed import.
	if err := d.commit(ctx, &in.mark); err != nil {
		return err
	}
	in.mark.Token = ""
	return httputils.WriteJSON(w, http.StatusCreated, api.Imported{Warning: in.Note()})
}

// exportTar answers with a tar archive. An error after the first byte is reported in the HTTP trailer.
func (d *Disk) exportTar(ctx context.Context, w http.ResponseWriter, name string, budget time.Duration) error {
	names := []string{name}
	if _, err := d.inspect(ctx, name); err != nil {
		return err
	}
	writers, err := d.writers(ctx, names)
	if err != nil {
		return err
	}
	dir, done, err := d.work()
	if err != nil {
		return err
	}
	defer done(removeDir)
	pass := func(tar snapshot.Sink) error { return d.Scan(ctx, names, tar) }
	if len(writers) > 0 {
		if passes, c, err := d.captureForExport(ctx, name, budget); err == nil {
			defer passes.close()
			w.Header().Set(api.SizeHeader, strconv.FormatInt(c.Size, 10))
			pass = func(tar snapshot.Sink) error { return passes.merge(name, tar) }
		} else {
			w.Header().Set(api.WarningHeader, strconv.QuoteToASCII(err.Error()))
			pass = func(tar snapshot.Sink) error { return d.scanOnce(ctx, names, copier.Request{}, tar) }
		}
	}
	w.Header().Set("Content-Type", "application/x-tar")
	w.Header().Set("Trailer", api.ResultTrailer)
	tar := snapshot.NewTarWriter(w, dir)
	defer tar.Close()
	result := api.ResultOK
	if err := pass(tar); err != nil {
		result = strconv.QuoteToASCII(fmt.Sprintf("%.500s", err))
	}
	_ = http.NewResponseController(w).Flush() // so that it is a trailer also if nothing has been written
	w.Header().Set(api.ResultTrailer, result)
	return nil
}

// captureForExport captures a volume that is in use. No file is final before the last pass, so the archive cannot begin
// earlier.
func (d *Disk) captureForExport(ctx context.Context, name string, budget time.Duration) (*spool, Captured, error) {
	if budget == 0 {
		return nil, Captured{}, errors.New("its writers were not to be paused")
	}
	return d.captureToSpool(ctx, CaptureOptions{Volumes: []string{name}, Budget: budget})
}
