"""A query within ``time_limit`` is stopped by the database."""

import pytest

from notify.errors import QueryTimeout
from notify.stores.archive import DeadLetterStore
from notify.stores.archive.database import time_limit

COUNT = """
WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE {})
SELECT count(*) FROM numbers
"""


def test_an_endless_query_is_stopped_and_the_next_one_has_no_limit(store: DeadLetterStore) -> None:
    with pytest.raises(QueryTimeout), time_limit(0.01), store.reading() as connection:
        connection.exec_driver_sql(COUNT.format("true"))
    with store.reading() as connection:
        assert connection.exec_driver_sql(COUNT.format("n < 200000")).scalar() == 200_000
