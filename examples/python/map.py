import covey


@covey.remote
def count_primes(start: int) -> int:
    return sum(n > 1 and all(n % d for d in range(2, int(n**0.5) + 1)) for n in range(start, start + 2000))


print(sum(count_primes.map(range(0, 200_000, 2000), progress=True)))  # 17984
