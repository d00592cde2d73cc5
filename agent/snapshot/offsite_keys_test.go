package snapshot

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"testing"
)

// upload sends a snapshot of a set with what its holder is granted.
func upload(t *testing.T, granted []byte, set string, m *model) Header {
	t.Helper()
	store, err := OpenGrant(granted, set)
	check(t, err)
	holder := OpenDir(t.TempDir(), set)
	h := commit(t, holder, m, header(1, noon))
	copyTo(t, store, holder, h.ID)
	return h
}

// TestOwnKeys: a holder's key opens only its own set, while the user's opens all, also those with the shared key.
func TestOwnKeys(t *testing.T) {
	dir := t.TempDir()
	user := offSiteIn(t, dir)
	grants := map[string][]byte{
		"a": user.Grant("a", OwnKey), "b": user.Grant("b", OwnKey), "old": user.Grant("old", SharedKey),
	}
	want := map[string]*model{}
	for i, c := range []struct {
		set     string
		granted []byte
	}{{"a", grants["a"]}, {"b", grants["b"]}, {"old", grants["old"]}, {"a", user.Grant("a", SharedKey)}} {
		m := database(1, 2, 3)
		if i%2 == 1 {
			m = database(4)
		}
		want[upload(t, c.granted, c.set, m).ID] = m
	}
	headers, unreadable, err := user.Snapshots(t.Context())
	if len(headers) != len(want) || unreadable != 0 || err != nil {
		t.Fatalf("the user sees %d snapshots, and %d unreadable: %v", len(headers), unreadable, err)
	}
	for _, h := range headers {
		r, err := user.Find(t.Context(), &h)
		check(t, err)
		wantRestored(t, r, h.ID, want[h.ID])
	}

	parsed := map[string]grant{}
	for set, data := range grants {
		var g grant
		check(t, json.Unmarshal(data, &g))
		parsed[set] = g
		if bytes.Contains(data, []byte(base64.StdEncoding.EncodeToString(user.key))) {
			t.Errorf("the holder of %s gets the user's key", set)
		}
	}
	for holder, own := range parsed {
		for set, other := range parsed {
			found, err := openSet(user.backend, set, other.Dir, own.Key).Snapshots(t.Context())
			if err != nil || (len(found) > 0) != (holder == set) {
				t.Errorf("the holder of %s reads %d snapshots of %s: %v", holder, len(found), set, err)
			}
		}
	}
}

func TestSnapshotInTheNameOfAnotherSet(t *testing.T) {
	user := offSiteIn(t, t.TempDir())
	real := upload(t, user.Grant("a", OwnKey), "a", database(1))
	upload(t, user.Grant("b", OwnKey), "a", database(2))
	headers, unreadable, err := user.Snapshots(t.Context())
	if err != nil || len(headers) != 1 || headers[0].ID != real.ID || unreadable != 1 {
		t.Errorf("got %v, %d unreadable, %v", headers, unreadable, err)
	}
}

func TestReadOnlyGrant(t *testing.T) {
	user := offSiteIn(t, t.TempDir())
	h := upload(t, user.Grant("a", OwnKey), "a", database(1))
	r, err := OpenGrant(ReadOnly(user.Grant("a", OwnKey)), "a")
	check(t, err)
	wantRestored(t, r, h.ID, database(1))
	if err := r.backend.remove(t.Context(), r.headerName(h.ID)); !errors.Is(err, ErrReadOnly) {
		t.Errorf("removing: %v", err)
	}
}

// TestDerivedKeys has the values that docs/reference/snapshot-format.md specifies. Stored backups depend on them.
func TestDerivedKeys(t *testing.T) {
	o, err := ParseOffSite([]byte(otherKey + "directory=/a"))
	check(t, err)
	const want = `{"Settings":{"directory":"/a"},"Dir":"k-e751163df23da245e8d409d5e12f4ff2",` +
		`"Key":"b0STnjBjfSf8gMK+ohZ5vUcacYs3YiLrLYSg5GJZiiU="}`
	if got := string(o.Grant("set", OwnKey)); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
