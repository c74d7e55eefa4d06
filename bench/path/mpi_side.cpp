// One rank of Open MPI, which mpirun starts.
#include "cases.hpp"

#ifdef COVEY_BENCH_MPI
#define OMPI_SKIP_MPICXX 1
#include <mpi.h>

#include <array>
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

int bench::run_mpi_halo(halo_case given) {
    MPI_Init(nullptr, nullptr);
    MPI_Comm all = MPI_COMM_WORLD;
    int rank = 0, ranks = 0;
    MPI_Comm_rank(all, &rank);
    MPI_Comm_size(all, &ranks);
    const std::size_t side = given.size;
    const int count = static_cast<int>(side), up = (rank + ranks - 1) % ranks, down = (rank + 1) % ranks;
    const bool is_ping_pong = given.what == halo_case::kind::ping_pong;
    std::vector<double> grid(is_ping_pong ? side : (side + 2) * side, rank), next = grid;
    stopwatch watch;
    for (int i = -given.rounds / 10; i < given.rounds; ++i) {
        if (i == 0) watch = {};
        if (is_ping_pong) {
            if (rank == 0) MPI_Send(grid.data(), count, MPI_DOUBLE, 1, 0, all);
            if (rank < 2) MPI_Recv(grid.data(), count, MPI_DOUBLE, 1 - rank, 0, all, MPI_STATUS_IGNORE);
            if (rank == 1) MPI_Send(grid.data(), count, MPI_DOUBLE, 0, 0, all);
            continue;
        }
        std::array<MPI_Request, 4> requests{};
        MPI_Irecv(grid.data(), count, MPI_DOUBLE, up, 0, all, requests.data());
        MPI_Irecv(&grid[(side + 1) * side], count, MPI_DOUBLE, down, 1, all, &requests[1]);
        MPI_Isend(&grid[side * side], count, MPI_DOUBLE, down, 0, all, &requests[2]);
        MPI_Isend(&grid[side], count, MPI_DOUBLE, up, 1, all, &requests[3]);
        MPI_Waitall(4, requests.data(), MPI_STATUSES_IGNORE);
        if (given.what == halo_case::kind::exchange) continue;
        relax(grid.data(), next.data(), side);
        double residual = next[side] - grid[side];
        grid.swap(next);
        MPI_Allreduce(MPI_IN_PLACE, &residual, 1, MPI_DOUBLE, MPI_SUM, all);
    }
    if (rank == 0) print_figure(watch.seconds() * 1e6 / given.rounds);
    return MPI_Finalize();
}
#else
int bench::run_mpi_halo(halo_case) { return 77; }
int bench::run_mpi_reductions(reduction_case) { return 77; }
#endif
