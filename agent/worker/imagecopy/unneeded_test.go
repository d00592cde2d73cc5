package imagecopy

import (
	"errors"
	"testing"
)

func TestUnneeded(t *testing.T) {
	t.Parallel()
	id, data := built(t, "layer", "shop:1")
	for name, tt := range map[string]struct {
		hadIt           bool
		then            func(*world, []*node)
		fetched, others int
		err             error
	}{
		"it was copied":        {fetched: 1},
		"a user had loaded it": {hadIt: true, others: 1},
		"a user has tagged it": {
			then: func(_ *world, n []*node) { n[1].engine.add(id, data, "mine:1") }, others: 1,
		},
		"somebody has a container": {then: func(_ *world, n []*node) { n[1].engine.inUse = id }},
		"a spec needs the user's": {hadIt: true, then: func(w *world, _ []*node) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.specs = []string{"renamed:7@" + id}
		}},
		"the manager does not tell": {then: func(_ *world, n []*node) { n[0].stop() }, err: errInDoubt},
		"nor about a user's": {
			hadIt: true, then: func(_ *world, n []*node) { n[0].stop() }, others: 1, err: errInDoubt,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, n := newWorld(t, 1, 1)
			n[0].engine.add(id, data, "shop:1")
			if tt.hadIt {
				n[1].engine.add(id, data)
			}
			if _, err := n[1].Copy(t.Context(), id, "shop:1@"+id, silent); err != nil {
				t.Fatal(err)
			}
			if tt.then != nil {
				tt.then(w, n)
			}
			fetched, others, err := n[1].Unneeded(t.Context())
			if len(fetched) != tt.fetched || len(others) != tt.others || !errors.Is(err, tt.err) {
				t.Errorf("got %v, %v, %v", fetched, others, err)
			}
		})
	}
}
