package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/meshswarm/meshswarm/internal/textfile"
)

// OffSite is a directory or an S3 bucket with the encrypted repositories of any number of sets.
type OffSite struct {
	backend backend
	place   string
	// settings are those of the store's file, without the key.
	settings map[string]string
	key      []byte
	// sealer is for the backups of swarms.
	sealer sealer
	// owner is set by ParseOffSiteOf.
	owner owner
}

// readOnlyLine ends a file that ReadOnly has returned.
const readOnlyLine = "\nread-only"

// ReadOnly marks the file that describes an off-site store, so that every change to the store fails with ErrReadOnly.
func ReadOnly(file []byte) []byte { return append(slices.Clip(file), readOnlyLine...) }

// ReadOffSite is ParseOffSite for the file at a path, whose text it also returns, in UTF-8.
func ReadOffSite(path string) (_ *OffSite, file []byte, _ error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, err
	}
	defer f.Close()
	if file, err = io.ReadAll(io.LimitReader(f, 64<<10)); err != nil {
		return nil, nil, err
	}
	if file, err = textfile.Decode(file); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}

	o, err := ParseOffSite(file)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", path, err)
	}
	return o, file, nil
}

// ParseOffSite reads the file that describes an off-site store: lines of NAME=VALUE, as docs/guides/backups.md has
// them. It does no IO, and its errors repeat nothing of the file.
func ParseOffSite(file []byte) (*OffSite, error) {
	file, onlyReads := bytes.CutSuffix(file, []byte(readOnlyLine))
	settings, err := parseSettings(file)
	if err != nil {
		return nil, err
	}
	o := &OffSite{settings: settings}
	if o.key, err = takeKey(settings); err != nil {
		return nil, err
	}
	if o.backend, o.place, err = openBackend(settings); err != nil {
		return nil, err
	}
	if onlyReads {
		o.backend = onlyReading(o.backend)
	}
	o.sealer = newSealer(o.derive("data", keySize))
	return o, nil
}

func (o *OffSite) derive(purpose string, length int) []byte {
	key, _ := hkdf.Key(sha256.New, o.key, nil, "meshswarm snapshots "+purpose, length) // fails only for huge lengths
	return key
}

// String returns the directory or the bucket's address, without credentials.
func (o *OffSite) String() string { return o.place }

// Fingerprint is equal for files with the same key, place, region and credentials, however they are written. It is
// derived from the key, so that it reveals none of them.
func (o *OffSite) Fingerprint() string {
	settings := []string{o.place}
	if b, ok := o.backend.(*bucket); ok {
		settings = append(settings, b.region, b.credentials.AccessKeyID, b.credentials.SecretAccessKey)
		if b.inHost {
			settings = append(settings, "virtual")
		}
	} else {
		settings[0] = path.Clean(o.place)
	}
	return hex.EncodeToString(o.derive("fingerprint "+strings.Join(settings, "\n"), sha256.Size))
}

// CheckLasting returns an error if the store's credentials will expire, so that a swarm cannot rely on them.
func (o *OffSite) CheckLasting() error {
	if o.settings["session-token"] != "" {
		return errors.New("credentials with a session-token expire, and backups would then stop: use a lasting key")
	}
	return nil
}

// SameKey reports whether the files of two stores have the same key.
func (o *OffSite) SameKey(other *OffSite) bool {
	return subtle.ConstantTimeCompare(o.key, other.key) == 1
}

// Snapshots returns the snapshots of all sets. The sets are in the order of their latest times, and each has its newest
// snapshot first. unreadable counts those that are damaged or have another key; it is an error if all are.
func (o *OffSite) Snapshots(ctx context.Context) (headers []Header, unreadable int, err error) {
	sizes, err := o.backend.list(ctx, "snapshots/")
	if err != nil {
		return nil, 0, err
	}
	dirs := map[string]map[string]int64{}
	for name, size := range sizes {
		parts := strings.Split(name, "/")
		if len(parts) != 3 {
			continue
		}
		if dirs[parts[1]] == nil {
			dirs[parts[1]] = map[string]int64{}
		}
		dirs[parts[1]][name] = size
	}

	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelOffSite / parallel)
	for dir, sizes := range dirs {
		group.Go(func() error {
			found, damaged, err := o.openDir("", dir).readHeaders(ctx, sizes)

			mu.Lock()
			defer mu.Unlock()
			unreadable += len(damaged)
			for _, h := range found {
				if o.dirOf(h.Set, keyingOf(dir)) == dir {
					headers = append(headers, h)
				} else { // a holder has written it in the name of another set
					unreadable++
				}
			}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, 0, err
	}

	if len(headers) == 0 && unreadable > 0 {
		err = fmt.Errorf("the key fits none of the %d snapshots in %s", unreadable, o)
	}
	slices.SortFunc(headers, NewestFirst)
	sortSets(headers)
	return headers, unreadable, err
}

// sortSets groups snapshots by their sets, in the order of the sets' latest times.
func sortSets(headers []Header) {
	latest := map[string]int64{}
	for _, h := range headers {
		latest[h.Set] = max(latest[h.Set], h.Time.UnixMilli())
	}
	slices.SortStableFunc(headers, func(a, b Header) int {
		return cmp.Or(cmp.Compare(latest[b.Set], latest[a.Set]), cmp.Compare(a.Set, b.Set))
	})
}
