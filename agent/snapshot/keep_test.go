package snapshot

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state/reason"
)

func TestWants(t *testing.T) {
	list := func(text string) (headers []Header) {
		for id := range strings.FieldsSeq(text) {
			at, err := time.Parse("02T15", id)
			check(t, err)
			at = at.AddDate(2000, 0, 0)
			headers = append(headers, Header{ID: id, Time: at, Sequence: at.Unix()})
		}
		return headers
	}
	for name, c := range map[string]struct{ own, offered, spared, want string }{
		"a new keeper": {
			own: "09T12", offered: "09T12 09T06 09T00 08T00 07T00 06T00", want: "09T00 08T00 07T00",
		},
		"it has them":         {own: "09T12 09T00 08T00 07T00", offered: "09T12 09T00 08T00 07T00"},
		"a spared one":        {own: "09T00", offered: "03T05 03T04", spared: "03T05", want: "03T05 03T04"},
		"a gap":               {own: "09T00 07T00", offered: "09T00 08T00", want: "08T00"},
		"never a newer one":   {own: "08T00", offered: "09T00", spared: "09T00"},
		"none before its own": {offered: "09T00"},
		"forged to displace":  {own: "09T12 09T06 08T06 07T06", offered: "09T00 08T00"},
	} {
		r := Retention{Keep: Keep{Daily: 3}, Spared: []string{c.spared}, Now: list("09T13")[0].Time}
		var got []string
		for _, h := range r.Wants(list(c.own), list(c.offered)) {
			got = append(got, h.ID)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: wants %v, want %s", name, got, c.want)
		}
	}
}

func TestFormerHoldersKeepTheirLastSnapshot(t *testing.T) {
	var headers []Header
	for epoch := uint64(10); epoch > 0; epoch-- {
		for _, n := range "cba" {
			headers = append(headers, Header{ID: fmt.Sprintf("%d%c", epoch, n), Epoch: epoch})
		}
	}
	got := slices.Sorted(maps.Keys(Keep{Last: 2}.retained(headers, time.Time{})))
	if want := "10b 10c 2c 3c 4c 5c 6c 7c 8c 9c"; strings.Join(got, " ") != want {
		t.Errorf("retained %v, want %s", got, want)
	}
}

func TestSnapshotsOutOfTurn(t *testing.T) {
	r := newDir(t)
	take := func(reason string, kept bool) string {
		h := header(1, noon)
		h.Reason, h.Kept = reason, kept
		return commit(t, r, database(1), h).ID
	}
	kept, oldest := take("on request", true), take("before an update", false)
	var want []string
	for range withReason {
		take("", false)
		want = append(want, take("before an update", false))
	}
	newest := take("", false)
	want = append(want, newest)
	slices.Reverse(want)
	check(t, r.Prune(t.Context(), Retention{Keep: Keep{Last: 1}, Now: noon}))
	if got := ids(t, r); !slices.Equal(got, append(want, kept)) {
		t.Errorf("%v stay, want %v and %s, but not %s", got, want, kept, oldest)
	}
	dropped := Retention{Keep: Keep{Last: 1}, Now: noon, Dropped: []string{kept, newest}, Spared: []string{kept}}
	all, _ := r.Snapshots(t.Context())
	check(t, r.Prune(t.Context(), dropped))
	if got := ids(t, r); !slices.Equal(got, want) {
		t.Errorf("%v stay after the removal of %s and of the newest, want %v", got, kept, want)
	}
	if wanted := dropped.Wants(all[:len(all)-1], all); len(wanted) > 0 {
		t.Errorf("a removed snapshot is fetched again: %v", wanted)
	}
}

func TestSnapshotsAfterChangesDisplaceNoneBefore(t *testing.T) {
	var headers []Header
	for i := range 2 * withReason {
		why := reason.Public("after the hooks").As(reason.AfterHooks)
		headers = append(headers, Header{ID: strconv.Itoa(i), Reason: why.String(), Reasons: reason.TableOf(why)})
	}
	headers = append(headers, Header{ID: "before", Reason: "before the hooks"})
	if got := (Keep{Last: 1}).retained(headers, noon); !got["before"] || len(got) != withReason+1 {
		t.Errorf("retained %v", got)
	}
}
