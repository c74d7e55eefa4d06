"""The code of docs/how-to/python.md, which tests/python runs."""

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

# [dataflow]
load = covey.remote(numpy.random.rand)
blocks = [load.remote(1000, 1000) for _ in range(4)]  # 8 MB each, which stay on the workers
sums = [covey.remote(numpy.sum).remote(each) for each in blocks]  # each goes to its block
assert sum(covey.get(sums)) > 0

quotient, remainder = covey.remote(divmod).options(returns=2).remote(17, 5)
assert (quotient.result(), remainder.result()) == (3, 2)
# [/dataflow]

# [waiting]
import itertools

pending = [sleep.remote(each / 100) for each in range(3)]
while pending:
    done, pending = covey.wait(pending)

for result in add.map_as_completed(itertools.count(), itertools.repeat(1)):
    if result > 100:
        break
# [/waiting]


# [pool]
class Scaler:
    def __init__(self, factor: int) -> None:
        self.factor = factor

    def scale(self, number: int) -> int:
        return self.factor * number


with covey.Pool(Scaler, 2, args=[10]) as pool:
    assert pool.scale.remote(1).result() == 10
    assert pool.scale.map([2, 3]) == [20, 30]
# [/pool]


# [gang]
class Trainer:
    def step(self) -> float:
        gradient = numpy.full(1000, covey.context().rank)
        covey.collective.all_reduce(gradient)  # or torch.distributed, after its init_process_group()
        return float(gradient[0])


with covey.Gang(covey.remote(Trainer).options(cores=0.25), 3, layout="spread") as gang:
    assert gang.step.remote().result() == [3, 3, 3]
# [/gang]

# [queue]
numbers: covey.Queue[int] = covey.Queue(maxsize=100)
consumer = covey.remote(lambda: numbers.get() + numbers.get()).remote()
numbers.put(1)
numbers.put(2)
assert consumer.result() == 3
# [/queue]
