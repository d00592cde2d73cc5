# docker: docker ignores ipv4_address
services:
  web:
    image: a
    networks:
      front:
        aliases: [www, site]
      back:
      existing:
        ipv4_address: 10.1.1.1
  db: {image: b, networks: [back]}
networks:
  front:
    driver: overlay
    attachable: true
    driver_opts: {encrypted: ""}
    labels: {tier: front}
    ipam:
      config:
        - subnet: 10.30.0.0/24
          gateway: 10.30.0.1
          ip_range: 10.30.0.128/25
          aux_addresses: {router: 10.30.0.2}
  back: {internal: true, name: backbone}
  existing: {external: true, name: company}
  unused: {}
