// One rank of Open MPI, which mpirun starts.
#include "cases.hpp"

#ifdef COVEY_BENCH_MPI
#define OMPI_SKIP_MPICXX 1
#include <mpi.h>

namespace bench {

namespace {

struct vector_layout {
    explicit vector_layout(const std::vector<std::size_t>& sizes) {
        for (const std::size_t each : sizes) {
            offsets.push_back(counts.empty() ? 0 : offsets.back() + counts.back());
            counts.push_back(static_cast<int>(each));
        }
    }
    std::vector<int> counts, offsets;
};

/// In place wherever covey works in place.
void call(buffers& b, const vector_layout& out, const vector_layout& in) {
    float* const data = b.data.data();
    float* const other = b.other.data();
    const auto count = static_cast<int>(b.data.size()), part = static_cast<int>(b.part);
    const auto next = static_cast<int>((b.rank + 1) % b.ranks), previous = static_cast<int>((b.rank + b.ranks - 1) % b.ranks);
    MPI_Comm all = MPI_COMM_WORLD;
    switch (b.what) {
        case operation::all_reduce: MPI_Allreduce(MPI_IN_PLACE, data, count, MPI_FLOAT, MPI_SUM, all); break;
        case operation::reduce: MPI_Reduce(b.rank == 0 ? MPI_IN_PLACE : data, data, count, MPI_FLOAT, MPI_SUM, 0, all); break;
        case operation::reduce_scatter: MPI_Reduce_scatter_block(MPI_IN_PLACE, data, part, MPI_FLOAT, MPI_SUM, all); break;
        case operation::scan: MPI_Scan(MPI_IN_PLACE, data, count, MPI_FLOAT, MPI_SUM, all); break;
        case operation::broadcast: MPI_Bcast(data, count, MPI_FLOAT, 0, all); break;
        case operation::all_gather: MPI_Allgather(MPI_IN_PLACE, 0, MPI_FLOAT, data, part, MPI_FLOAT, all); break;
        case operation::gather: MPI_Gather(data, part, MPI_FLOAT, other, part, MPI_FLOAT, 0, all); break;
        case operation::scatter: MPI_Scatter(data, part, MPI_FLOAT, other, part, MPI_FLOAT, 0, all); break;
        case operation::all_to_all: MPI_Alltoall(data, part, MPI_FLOAT, other, part, MPI_FLOAT, all); break;
        case operation::all_to_all_counts:
            MPI_Alltoallv(data, out.counts.data(), out.offsets.data(), MPI_FLOAT, other, in.counts.data(), in.offsets.data(), MPI_FLOAT,
                          all);
            break;
        case operation::send_receive:
            MPI_Sendrecv(data, count, MPI_FLOAT, next, 0, other, count, MPI_FLOAT, previous, 0, all, MPI_STATUS_IGNORE);
            break;
        case operation::barrier: MPI_Barrier(all); break;
    }
}

}  // namespace

int run_mpi_rank(std::string_view only) {
    MPI_Init(nullptr, nullptr);
    int rank = 0, ranks = 0;
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &ranks);
    const std::vector<test_case> cases = cases_of(only);
    for (const test_case& each : cases) {
        buffers b(each, static_cast<std::size_t>(rank), static_cast<std::size_t>(ranks));
        const vector_layout out(b.out_counts), in(b.in_counts);
        call(b, out, in);
        b.check();
        batches timer(&each == cases.data());
        while (timer.has_more()) {
            MPI_Barrier(MPI_COMM_WORLD);
            for (std::size_t i = timer.begin(); i != 0; --i) call(b, out, in);
            double slowest = timer.elapsed();
            MPI_Allreduce(MPI_IN_PLACE, &slowest, 1, MPI_DOUBLE, MPI_MAX, MPI_COMM_WORLD);
            timer.end(slowest);
        }
        timer.print(b.rank);
    }
    MPI_Finalize();
    return 0;
}

}  // namespace bench
#else
int bench::run_mpi_rank(std::string_view) { return 1; }
#endif
