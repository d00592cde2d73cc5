package engine

import (
	"slices"
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestChooseVictims(t *testing.T) {
	const total = 1000 << 20
	using := func(name string, score int, used, reserved int64) candidate {
		c := &ctr{}
		c.Name = name
		c.HostConfig = &container.HostConfig{MemoryReservation: reserved << 20}
		return candidate{ctr: c, score: score, used: used << 20}
	}
	db := using("db", 300, 500, 0)
	large, small := using("large preview", 1000, 20, 0), using("small preview", 1000, 10, 0)

	for name, c := range map[string]struct {
		all     []candidate
		missing int64
		want    []string
	}{
		"a preview before a database": {[]candidate{db, small, large}, 15, []string{"large preview"}},
		"no single one frees enough":  {[]candidate{small, large}, 25, []string{"large preview", "small preview"}},
		"previews are not enough":     {[]candidate{db, small}, 25, []string{"small preview", "db"}},
		"other programs have it":      {[]candidate{small, large}, 31, nil},
		"a runaway task":              {[]candidate{small, using("leak", 300, 800, 0)}, 5, []string{"leak"}},
		"reserved memory is spared": {
			[]candidate{using("db", 300, 500, 490), using("web", 300, 20, 0)}, 5, []string{"web"},
		},
		"only reserved memory": {[]candidate{using("db", 300, 500, 500)}, 5, nil},
		"a reservation does not put a preview behind others": {
			[]candidate{db, using("preview", 1000, 20, 50)}, 5, []string{"preview"},
		},
		"a user's own score": {
			[]candidate{using("db", -500, 500, 0), using("web", 300, 20, 0)}, 5, []string{"web"},
		},
	} {
		var got []string
		for _, v := range chooseVictims(c.all, total, c.missing<<20) {
			got = append(got, v.Name)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: the victims are %q, want %q", name, got, c.want)
		}
	}
}
