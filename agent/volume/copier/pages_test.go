package copier

import (
	"crypto/rand"
	"os"
	"testing"

	"github.com/meshswarm/meshswarm/agent/snapshot"
)

func TestOnlyChangedPagesAreSent(t *testing.T) {
	const page = snapshot.PageSize
	m := newMirror(t, t.TempDir())
	m.pages = pageHashes{}
	content := make([]byte, 3*block+2*page)
	_, _ = rand.Read(content)
	for _, step := range []struct {
		name    string
		changed []int
		forget  bool
		want    int
	}{
		{name: "the first pass", want: len(content)},
		{name: "one page", changed: []int{page + 1}, want: page},
		{name: "the same block again", changed: []int{0, 3 * page, block - 1}, want: 3 * page},
		{name: "two blocks", changed: []int{2*block - 1, 2 * block}, want: 2 * page},
		{name: "the short last block", changed: []int{3 * block}, want: 2 * page},
		{name: "a block that was forgotten", changed: []int{5}, forget: true, want: block},
	} {
		for _, at := range step.changed {
			content[at]++
		}
		if step.forget {
			clear(m.pages)
		}
		check(t, os.WriteFile(m.from+"/file", content, 0o644))
		if sent := m.pass(t).Sent; sent != int64(step.want) {
			t.Errorf("%s: %d bytes were sent, want %d", step.name, sent, step.want)
		}
		m.compare(t)
	}
}

func TestPageHashesAreBounded(t *testing.T) {
	p := pageHashes{}
	for hash := range uint64(maxPageHashes) {
		p[hash+2] = [8]uint64{}
	}
	p.changed(0, 1, make([]byte, block))
	if _, has := p[1]; !has || len(p) != maxPageHashes {
		t.Errorf("%d blocks are known; the new one: %v", len(p), has)
	}
}
