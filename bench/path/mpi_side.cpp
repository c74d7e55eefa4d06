// One rank of Open MPI, which mpirun starts.
#include "cases.hpp"

#ifdef COVEY_BENCH_MPI
#define OMPI_SKIP_MPICXX 1
#include <mpi.h>

#include <vector>

int bench::run_mpi_reductions(reduction_case given) {
    MPI_Init(nullptr, nullptr);
    int rank = 0;
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    std::vector<float> values(given.bytes / sizeof(float));
    const auto repeat = [&values](int rounds) {
        for (int i = 0; i < rounds; ++i)
            MPI_Allreduce(MPI_IN_PLACE, values.data(), static_cast<int>(values.size()), MPI_FLOAT, MPI_SUM, MPI_COMM_WORLD);
    };
    repeat(given.rounds / 10);
    const stopwatch watch;
    repeat(given.rounds);
    if (rank == 0) print_figure(watch.seconds() * 1e6 / given.rounds);
    return MPI_Finalize();
}
#else
int bench::run_mpi_reductions(reduction_case) { return 77; }
#endif
