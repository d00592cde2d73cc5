package budget

// reserveShare: the last part in so many of a budget is kept for services that use little.
const reserveShare = 8

// holdings says how much of one resource there is, and who has it. all includes service, which includes client.
type holdings struct{ size, all, service, client int64 }

// room returns how much more the service may take. It may use what is free, but once the reserve is reached it holds at
// most three times what is left for the others.
func (h holdings) room() int64 {
	free := h.size - h.all
	return max(free-h.size/reserveShare, (3*free-h.service)/4)
}

// lack returns why the client cannot have n more, or "". exhausted is the Cause for a lack of this resource.
//
// One client gets at most two thirds of what its service can have, which is generous because many users may share an
// address. The last quarter is kept for clients that use little, so a few greedy ones cannot lock the others out. From
// a preferred client, only the last eighth is kept.
func (h holdings) lack(n int64, preferred bool, exhausted Cause) Cause {
	if n == 0 {
		return ""
	}
	room := h.room()
	capacity, own, left := h.service+room, h.client+n, room-n
	hasLittle := own <= left/16
	withinShare := own <= 2*left && left >= capacity/4
	if preferred {
		hasLittle = own <= left/4
		withinShare = left >= capacity/8
	}
	switch {
	case left < 0:
		return exhausted
	case h.client == 0, hasLittle, withinShare:
		return ""
	case !preferred && h.client >= capacity/16: // nobody would block a task or their own proxy
		return ClientShare
	}
	return exhausted
}
