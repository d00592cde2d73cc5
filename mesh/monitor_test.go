package mesh

import (
	"testing"
	"time"
)

func TestIdleMeshChecksNoPaths(t *testing.T) {
	scenario(t, "direct", func(p *pair) {
		meet(p.T, p.n)
		p.want("at first", time.Second, time.Second, "")
		p.idle(time.Minute)
		untouched := &p.n[0].pathNet.searched // each tick clears it
		untouched.Store(true)
		p.idle(30 * time.Second)
		if !untouched.Load() {
			p.Error("the paths were checked without a datagram")
		}
		p.want("after the pause", time.Second, seamless, "")
		if untouched.Load() {
			p.Error("the paths were not checked while they were in use")
		}
	})
}
