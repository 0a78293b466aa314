"compute:servers:create:requested_destination": "role:member"
