package replication

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/state"
)

// counter returns the ledger's last row. Before it returns, it runs the statements then.
func (p *postgres) counter(then string) (uint64, error) {
	answer, err := p.post("/sql", "SELECT coalesce(max(n), 0) FROM ledger; "+then)
	if err != nil {
		return 0, err
	}
	first, _, _ := strings.Cut(answer, "\n")
	return strconv.ParseUint(first, 10, 64)
}

// mark is a row of the ledger that some places have only in the WAL that follows a snapshot. So a recovery from that
// snapshot can have the row only if it has replayed WAL.
type mark struct {
	row      uint64
	snapshot string
	// text was written to the WAL after the row.
	text string
}

// awaitWAL returns a new mark when all these places have it. Clients have to be committing.
func (p *postgres) awaitWAL(places ...string) (m mark) {
	p.t.Helper()
	lab.Eventually(p.t, patience, "new WAL arrives", func() error {
		snapshot, err := p.followed(places)
		if err != nil {
			return err
		}
		if m.snapshot != snapshot {
			if m, err = p.writeMark(snapshot); err != nil {
				return err
			}
		}
		for _, place := range places {
			if err := p.findMark(place, m); err != nil {
				return err
			}
		}
		if now, err := p.followed(places); err != nil || now != snapshot {
			return fmt.Errorf("snapshot %s may have the mark: %w", now, lab.ErrOr(err))
		}
		return nil
	})
	return m
}

// followed returns the holder's newest snapshot, if the places have it, and get the WAL that follows it.
func (p *postgres) followed(places []string) (snapshot string, _ error) {
	set, err := p.set()
	if err != nil {
		return "", err
	}
	snapshot = set.Copy(set.Holder).Snapshot
	for _, place := range places {
		c := set.Copy(place)
		following := c.Following || place == state.OffSite // the store gets batches
		if set.Status.WAL != p.volume || c.Snapshot != snapshot || !following {
			return "", fmt.Errorf("the holder has %s and reports %+v; the copy is %+v", snapshot, set.Status, c)
		}
	}
	return snapshot, nil
}

// writeMark marks a row that was begun after the call.
func (p *postgres) writeMark(snapshot string) (mark, error) {
	first, err := p.counter("")
	if err != nil {
		return mark{}, err
	}
	if _, err := p.counter(fmt.Sprintf(awaitRow, first+2)); err != nil { // the next one may have been under way
		return mark{}, err
	}
	m := mark{snapshot: snapshot, text: rand.Text()}
	// The header of a page may divide the text, but not twice.
	m.row, err = p.counter(fmt.Sprintf("SELECT pg_logical_emit_message(true, 'mark', repeat('%s', 2));", m.text))
	if err != nil {
		return mark{}, err
	}
	return m, nil
}

const awaitRow = `SET statement_timeout = '10s';
	DO 'BEGIN WHILE (SELECT coalesce(max(n), 0) FROM ledger) < %d LOOP PERFORM pg_sleep(0.05); END LOOP; END';`

func (p *postgres) findMark(place string, m mark) error {
	var wal bytes.Buffer
	// Without a time, single files are exported as the snapshot has them.
	if err := p.export(&wal, append(p.newestOf(place), "--time", "0s", "--path", p.inVolume+"pg_wal")...); err != nil {
		return err
	}
	if !bytes.Contains(wal.Bytes(), []byte(m.text)) {
		return fmt.Errorf("the WAL in %s lacks %+v", p.source(place), m)
	}
	return nil
}
