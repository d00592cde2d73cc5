package device

import (
	"errors"
	"fmt"

	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun"
)

// Down closes the bind and forgets all sessions, but keeps the peers. Packets are dropped until the next Up.
func (d *Device) Down() error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if !d.up.Swap(false) {
		return nil
	}
	err := d.closeBind()
	for _, p := range d.allPeers() {
		p.reset()
	}
	return err
}

// BindClose closes the bind and waits for its receivers. The sessions stay, and BindUpdate opens the bind again.
func (d *Device) BindClose() error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	return d.closeBind()
}

// BindUpdate closes the bind. If the device is up, it then opens the bind again on the same port. The sessions stay.
func (d *Device) BindUpdate() error {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if err := d.closeBind(); err != nil {
		return err
	}
	if !d.up.Load() {
		return nil
	}
	sockets, err := d.openBind()
	if err != nil {
		return err
	}
	d.receiveFrom(sockets)
	return nil
}

// closeBind is BindClose for a caller that holds configuring.
func (d *Device) closeBind() error {
	err := d.bind.Close()
	d.receiving.Wait()
	if err != nil {
		return fmt.Errorf("close the sockets: %w", err)
	}
	return nil
}

// Stop forgets the peer's sessions, and drops all packets to and from it until Start or SetPeer, or until the device
// comes up.
func (p *Peer) Stop() {
	p.device.configuring.Lock()
	defer p.device.configuring.Unlock()
	p.stopped.Store(true)
	p.reset()
}

// Start undoes Stop. A new peer does not need it, and a removed peer stays removed.
func (p *Peer) Start() {
	p.device.configuring.Lock()
	defer p.device.configuring.Unlock()
	if p.stopped.Swap(false) && p.active() {
		p.persist()
	}
}

// RoutineTUNEventReader makes the device follow the events of its tun.Device: up, down, and changes of the MTU. It
// logs failures, and returns when the tun.Device is closed. The device does not start it. As with
// EnlargeBuffers, the read that is waiting when the MTU grows still has the smaller buffers.
func (d *Device) RoutineTUNEventReader() {
	for event := range d.tun.Events() {
		if err := d.follow(event); err != nil && !d.isClosed() {
			d.log.Errorf("follow an event of the interface: %v", err)
		}
	}
}

// follow applies an event, which may have several bits.
func (d *Device) follow(event tun.Event) error {
	var mtuErr, stateErr error
	if event&tun.EventMTUUpdate != 0 {
		mtuErr = d.updateMTU()
	}
	switch {
	case event&tun.EventDown != 0:
		stateErr = d.Down()
	case event&tun.EventUp != 0:
		stateErr = d.Up()
	}
	return errors.Join(mtuErr, stateErr)
}

func (d *Device) updateMTU() error {
	mtu, err := d.tun.MTU()
	if err != nil {
		return fmt.Errorf("read the MTU: %w", err)
	}
	if mtu <= 0 {
		return fmt.Errorf("the MTU is %d", mtu)
	}
	d.EnlargeBuffers(mtu)
	d.mtu.Store(int64(min(mtu, wg.MaxContentSize)))
	return nil
}
