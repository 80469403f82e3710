# A development cluster without security; see containers.md.
#   Deploy/package && docker compose --file Deploy/compose.yaml up --wait
# Clients on the host bootstrap from 127.0.0.1:9092, and other services from millrace:10092.
name: millrace
services:
  millrace:
    image: millrace
    build: { context: ../dist, dockerfile: ../Deploy/Containerfile }
    pull_policy: build
    command: ["dev", "--data", "/var/lib/millrace/dev", "--restart", "--controllers", "1", "--brokers", "3",
              "--bind", "0.0.0.0", "--advertise", "127.0.0.1:9092", "--advertise", "millrace:10092"]
    # One port for each broker. If you change the host's ports, change the first --advertise too.
    ports: ["127.0.0.1:9092-9094:9092-9094"]
    environment:
      # For commands run with `docker compose exec`.
      MILLRACE_BOOTSTRAP: 127.0.0.1:18092
    volumes: ["data:/var/lib/millrace"]
    read_only: true
    healthcheck:
      test: ["CMD", "curl", "--silent", "--fail", "--fail-early", "http://127.0.0.1:[9092-9094]/readyz"]
      interval: 2s
      start_period: 60s
    stop_grace_period: 45s
volumes:
  data:
