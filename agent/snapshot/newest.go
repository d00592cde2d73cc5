package snapshot

import "context"

// Newest returns the header that Inspect would list first, without reading anything but headers. It returns nil if the
// store has no readable snapshot of the set.
func (o *OffSite) Newest(ctx context.Context, set string) (newest *Header, _ error) {
	for _, k := range []Keying{OwnKey, SharedKey} {
		dir := o.dirOf(set, k)
		headers, _, err := openSet(onlyReading(o.backend), set, dir, o.keyOf(dir)).list(ctx)
		if err != nil {
			return nil, err
		}

		if len(headers) > 0 && (newest == nil || NewestFirst(headers[0], *newest) < 0) {
			newest = &headers[0]
		}
	}

	return newest, nil
}
