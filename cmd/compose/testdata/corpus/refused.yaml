services:
  a: {image: a, volumes_from: [b]}
  b:
    image: b
    gpus: [{driver: cdi}, {device_ids: ["a b"]}]
    runtime: kata
    deploy:
      resources:
        reservations:
          devices: [{driver: other, count: 1, capabilities: [gpu]}, {capabilities: [tpu]}]
