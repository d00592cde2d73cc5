package harness

import (
	"context"
	"crypto/rand"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/meshswarm/meshswarm/integration/bench/loads"
	"github.com/meshswarm/meshswarm/integration/bench/report"
)

// Calibrate measures the machine itself: the results of two runs can be compared if these figures are similar. over are
// connections through the kernel alone; each is measured with a stream and with new connections.
func (b *Bed) Calibrate(ctx context.Context, d time.Duration, over []Way) ([]report.Figure, error) {
	seal, err := sealing(d)
	if err != nil {
		return nil, err
	}
	sync, err := b.syncing(d)
	if err != nil {
		return nil, err
	}
	figures := []report.Figure{
		{Name: "ChaCha20-Poly1305, packets of 1,420 bytes, one processor", Value: seal, Unit: "Gbit/s"},
		{Name: "memory copy, 16 MiB at a time", Value: copying(d), Unit: "GB/s"},
		{Name: "write of 4 KiB and fsync", Value: sync, Unit: "µs"},
	}
	for _, w := range over {
		for _, load := range []struct {
			kind loads.Kind
			name string
			unit string
		}{{loads.Upload, "one TCP stream", "Gbit/s"}, {loads.Connect, "new TCP connections", "1/s"}} {
			r, _, err := b.measure(ctx, w, loads.Spec{Kind: load.kind, Streams: streamsOf(load.kind), For: d})
			if err != nil {
				return nil, err
			}
			figures = append(figures, report.Figure{Name: w.Name + ", " + load.name, Value: r.Value, Unit: load.unit})
		}
	}
	return figures, nil
}

func streamsOf(k loads.Kind) int {
	if k == loads.Connect {
		return 8
	}
	return 1
}

// sealing returns Gbit/s of plain text.
func sealing(d time.Duration) (float64, error) {
	key := make([]byte, chacha20poly1305.KeySize)
	if _, err := rand.Read(key); err != nil {
		return 0, err
	}
	c, err := chacha20poly1305.New(key)
	if err != nil {
		return 0, err
	}
	const size = 1420
	plain := make([]byte, size)
	nonce := make([]byte, c.NonceSize())
	out := make([]byte, 0, size+c.Overhead())
	return 8 * size / 1e9 * perSecond(d, func() error {
		nonce[0]++
		c.Seal(out, nonce, plain, nil)
		return nil
	}), nil
}

// copying returns GB/s.
func copying(d time.Duration) float64 {
	const size = 16 << 20
	from, to := make([]byte, size), make([]byte, size)
	return size / 1e9 * perSecond(d, func() error { copy(to, from); return nil })
}

// syncing returns microseconds.
func (b *Bed) syncing(d time.Duration) (float64, error) {
	f, err := os.Create(filepath.Join(b.Dir, "fsync"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	block := make([]byte, 4096)
	var failed error
	rate := perSecond(d, func() error {
		_, failed = f.WriteAt(block, 0)
		if failed == nil {
			failed = f.Sync()
		}
		return failed
	})
	return 1e6 / rate, failed
}

func perSecond(d time.Duration, do func() error) float64 {
	n, begin := 0, time.Now()
	for time.Since(begin) < d {
		if do() != nil {
			break
		}
		n++
	}
	return float64(n) / time.Since(begin).Seconds()
}
