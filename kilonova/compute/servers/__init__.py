"""Operations on servers: they validate a request, update the database and start its workflow."""
