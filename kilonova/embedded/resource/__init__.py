"""A declarative framework for the REST resources of the embedded services: definitions, CRUD and lists."""
