package snapshot

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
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
