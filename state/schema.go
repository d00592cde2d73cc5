package state

import "fmt"

// kinds in the order of snapshots: objects come before those that refer to them.
var kinds = []Kind{KindCluster, KindNode, KindNetwork, KindSecret, KindConfig, KindVolume, KindService, KindRevision,
	KindTask, KindVolumeSet, KindCertificate, KindPart, KindDeploy, KindImage}

// newObject returns an empty object of a kind, nil for an unknown one.
func newObject(k Kind) Object {
	switch k {
	case KindCluster:
		return &Cluster{}
	case KindNode:
		return &Node{}
	case KindService:
		return &Service{}
	case KindRevision:
		return &Revision{}
	case KindTask:
		return &Task{}
	case KindNetwork:
		return &Network{}
	case KindSecret:
		return &Secret{}
	case KindConfig:
		return &Config{}
	case KindVolume:
		return &ClusterVolume{}
	case KindVolumeSet:
		return &VolumeSet{}
	case KindCertificate:
		return &Certificate{}
	case KindPart:
		return &Part{}
	case KindDeploy:
		return &Deploy{}
	case KindImage:
		return &Image{}
	}
	return nil
}

// newObjectWithKey returns an object with only its key set.
func newObjectWithKey(k Kind, key string) (Object, error) {
	o := newObject(k)
	switch o := o.(type) {
	case nil:
		return nil, unknownKind(k)
	case *Cluster:
		if key != ClusterKey {
			return nil, fmt.Errorf("%w: cluster key %q", ErrInvalid, key)
		}
	case *Node:
		o.ID = key
	case *Service:
		o.ID = key
	case *Revision:
		var err error
		if o.ServiceID, o.SpecVersion, err = parseRevisionKey(key); err != nil {
			return nil, err
		}
	case *Task:
		o.ID = key
	case *Network:
		o.ID = key
	case *Secret:
		o.ID = key
	case *Config:
		o.ID = key
	case *VolumeSet:
		o.ID = key
	case *ClusterVolume:
		o.ID = key
	case *Part:
		o.ID = key
	case *Image:
		o.ID = key
	case *Certificate:
		o.Host, o.ForTasks = ParseCertificateKey(key)
	case *Deploy:
		if err := o.setKey(key); err != nil {
			return nil, err
		}
	}
	return o, nil
}

func unknownKind(k Kind) error {
	return fmt.Errorf("%w: unknown kind of object %q: written by a newer version? upgrade this node", ErrInvalid, k)
}
