"""The code of docs/python.md, which tests/python runs."""

# [executor]
import covey

with covey.Executor() as executor:
    assert list(executor.map(pow, [2, 3], [10, 2])) == [1024, 9]
# [/executor]


# [functions]
@covey.remote(retries=5)
def add(a: int, b: int) -> int:
    return a + b


first = add.remote(1, 2)  # a future
second = add.remote(first, 10)  # starts when `first` has its result
assert second.result() == 13
assert add.options(timeout=60).map([1, 2], [10, 20]) == [11, 22]
# [/functions]


# [actors]
class Counter:
    def __init__(self, start: int) -> None:
        self.value = start

    def add(self, amount: int) -> int:
        self.value += amount
        return self.value


counter = covey.remote(Counter).options(name="hits", restarts=3).remote(10)  # or write @covey.remote above the class
counter.add.remote(1)
assert counter.add.remote(2).result() == 13
assert covey.get_actor("hits").add.remote(0).result() == 13
# [/actors]

# [async]
import asyncio


class Mailbox:
    def __init__(self) -> None:
        self.items: asyncio.Queue[str] = asyncio.Queue()

    async def put(self, item: str) -> None:
        await self.items.put(item)

    async def get(self) -> str:
        return await self.items.get()


mailbox = covey.remote(Mailbox).remote()
taken = mailbox.get.remote()  # waits, and lets `put` run
mailbox.put.remote("hello")
assert taken.result() == "hello"
# [/async]

# [stopping]
import time

sleep = covey.remote(time.sleep)
running = sleep.remote(600)
assert covey.cancel(running) and running.cancelled()
assert isinstance(sleep.options(time_limit=0.1).remote(600).exception(), covey.TimedOutError)
covey.kill(mailbox)
# [/stopping]

# [objects]
import numpy

weights = covey.put(numpy.ones(10_000_000))  # copied once
total = covey.remote(numpy.sum).remote(weights)  # reads it in place
assert covey.get(total) == 10_000_000
# [/objects]
